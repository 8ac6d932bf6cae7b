"""Changes to streams: appends, shared requests, the queues of writers, attributes, timers and keepalive."""
