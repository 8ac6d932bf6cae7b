from collections.abc import Callable
from typing import Any

from ursula_client import State, Stream

Order = dict[str, Any]
Total = Callable[[int, list[int]], int]


def fold(order: Order, event: dict[str, Any]) -> Order:
    if "coupon" in event:
        return {**order, "coupons": [*order["coupons"], event["coupon"]]}
    return {**order, **event}


def history_of(stream: Stream) -> State[Order]:
    return stream.state(fold, {"coupons": []})


def run(stream: Stream, total: Total) -> None:
    order = history_of(stream).now()
    if "charged" not in order:
        stream.append({"charged": total(order["price"], order["coupons"])})
    if "sent" not in order:
        stream.append({"sent": True})


def faulty_total(price: int, coupons: list[int]) -> int:
    return price * (100 - sum(coupons)) // 100


def fixed_total(price: int, coupons: list[int]) -> int:
    for percent in coupons:
        price = price * (100 - percent) // 100
    return price
