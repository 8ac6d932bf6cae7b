import os
from uuid import uuid4

from ursula_client import Ursula
from workflow import faulty_total, fixed_total, history_of, run

client = Ursula(os.environ.get("URSULA_URL") or "http://127.0.0.1:4437")

# An order goes wrong.
order = client.stream("replay/orders/42")
order.create(messages=[{"price": 40}, {"coupon": 50}, {"coupon": 80}])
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
attempt = order.fork(f"replay/attempts/{uuid4()}", before=wrong)
run(attempt, fixed_total)
print("with the fix:", history_of(attempt).now())

# Test it with every order.
other_order = client.stream("replay/orders/43")
other_order.create(messages=[{"price": 10}])
run(other_order, faulty_total)

for name in client.list("replay/orders/"):
    order = client.stream(name)
    charge = history_of(order).first(lambda state: "charged" in state)
    if charge is None:
        continue

    check = order.fork(f"replay/checks/{uuid4()}", before=charge)
    run(check, fixed_total)
    difference = history_of(check).now()["charged"] - charge.data["charged"]
    print(name, "changes by", difference)
    check.delete()
