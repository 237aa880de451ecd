"""Measures payments per second through the SDK, from one process, against `kanjo dev`.

Each payment is a transaction of its own between two random users, and is signed within the
measured time. The node is `KANJO_NODE`.
"""

import argparse
import asyncio
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kanjo import Account, Kanjo, Key, TransactionBuilder

USERS = 256


def payment(users: list[Account]) -> TransactionBuilder:
    payer, payee = random.sample(users, 2)
    return payer.transaction().pay(to=payee.wallet, amount="1", token="JPY")


async def pay_in_tasks(kanjo: Kanjo, users: list[Account], payments: int, tasks: int) -> None:
    remaining = iter(range(payments))

    async def task() -> None:
        for _ in remaining:
            await kanjo.submit_async(payment(users).sign())

    await asyncio.gather(*(task() for _ in range(tasks)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, default="kanjo-dev")
    parser.add_argument("--payments", type=int, default=20_000)
    parser.add_argument("--concurrency", type=int, default=256)
    args = parser.parse_args()
    node = os.environ.get("KANJO_NODE", "http://127.0.0.1:8480")
    with (
        Kanjo(node, genesis=args.directory / "genesis.json") as kanjo,
        ThreadPoolExecutor(args.concurrency) as pool,
    ):
        operator = kanjo.account(Key.from_file(args.directory / "home/keys/operator.json"))
        users = list(pool.map(lambda _: operator.create_user(key=Key.generate()), range(USERS)))
        funding = operator.transaction()
        for user in users:
            funding.issue(to=user.wallet, amount=str(2 * args.payments), token="JPY")
        funding.submit()
        for name, run in {
            "threads": lambda: list(
                pool.map(lambda _: payment(users).submit(), range(args.payments))
            ),
            "asyncio tasks": lambda: asyncio.run(
                pay_in_tasks(kanjo, users, args.payments, args.concurrency)
            ),
        }.items():
            started = time.perf_counter()
            run()  # type: ignore[no-untyped-call]
            rate = args.payments / (time.perf_counter() - started)
            print(f"{rate:,.0f} payments per second from {args.concurrency} {name}")


if __name__ == "__main__":
    main()
