"""The worker of a subscription. clients/testing/workers has the scenarios that it shares with the other libraries.

`worker` fills its slots with what `claims` finds. A `job` hands the events of one stream to the handler, which runs
in `tasks` or in `threads`. Jobs record their progress in a `lease`, and the `reporter` sends it to the server.
A handler gets an `event`, which records its `steps`. `interrupts` finds the messages that cancel it.
"""
