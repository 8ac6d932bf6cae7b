import os
from contextlib import suppress

from ursula_client import NotFoundError, Ursula
from workflow import faulty_total, fixed_total, history_of, run

client = Ursula(os.environ.get("URSULA_URL") or "http://127.0.0.1:4437")

# Delete the streams of an earlier run, forks first.
for name in ("attempts/42", "attempts/check", "orders/42", "orders/43"):
    with suppress(NotFoundError):
        client.stream(f"replay/{name}").delete()

# An order goes wrong.
order = client.stream("replay/orders/42")
order.append({"price": 40})
order.append({"coupon": 50})
order.append({"coupon": 80})
run(order, faulty_total)
print("the order:", history_of(order).now())

# Find the event.
history = history_of(order)
wrong = history.first(lambda state: state.get("charged", 0) < 0)
assert wrong is not None
print("the wrong event:", wrong.data)
print("the state before it:", history.at(wrong.offset))
for change in history.diff(wrong.offset, "now"):
    print("changed since:", change.path, change.after)

# Test the fix in a fork.
attempt = order.fork("replay/attempts/42", before=wrong)
run(attempt, fixed_total)
print("with the fix:", history_of(attempt).now())

# Test it with every order.
other_order = client.stream("replay/orders/43")
other_order.append({"price": 10})
run(other_order, faulty_total)

for name in client.list("replay/orders/"):
    order = client.stream(name)
    charge = history_of(order).first(lambda state: "charged" in state)
    if charge is None:
        continue

    attempt = order.fork("replay/attempts/check", before=charge)
    run(attempt, fixed_total)
    difference = history_of(attempt).now()["charged"] - charge.data["charged"]
    print(name, "changes by", difference)
    attempt.delete()
