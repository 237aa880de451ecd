"""Fixtures for the tests against `kanjo dev`, which `KANJO_NODE` and `KANJO_DEV` locate."""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import urllib3

from kanjo import Account, Kanjo, Key

#: A status and a body, or `None` to break the connection.
Response = tuple[int, bytes] | None


@dataclass
class Request:
    path: str
    body: bytes | None
    headers: dict[str, str]

    def forward(self) -> tuple[int, bytes]:
        """Passes the request to the real node."""
        method, url = "POST" if self.body else "GET", os.environ["KANJO_NODE"] + self.path
        with urllib3.PoolManager() as pool:
            response = pool.request(method, url, body=self.body, headers=self.headers)
        return response.status, response.data


@dataclass
class Proxy:
    """A proxy in front of the node. Each fault handles one request; later ones are forwarded."""

    url: str = ""
    faults: list[Callable[[Request], Response]] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    proxy = Proxy()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"] or 0)) or None
            headers = {name: value for name, value in self.headers.items() if name != "Host"}
            proxy.requests.append(request := Request(self.path, body, headers))
            fault = proxy.faults.pop(0) if proxy.faults else Request.forward
            if response := fault(request):
                with suppress(OSError):
                    self.send_response_only(response[0])
                    self.send_header("content-length", str(len(response[1])))
                    self.end_headers()
                    self.wfile.write(response[1])

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        proxy.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield proxy
        server.shutdown()


@dataclass
class Ledger:
    """A direct client, with a new user who holds 1,000 JPY and a new payee."""

    kanjo: Kanjo
    operator: Account
    key: Key
    payer: Account
    payee: str
    clients: list[Kanjo]

    def connect(self, nodes: str | list[str], **settings: Any) -> Account:
        """Returns the payer's account in another client."""
        self.clients.append(Kanjo(nodes, genesis=self.kanjo.genesis, **settings))
        return self.clients[-1].account(self.key)

    def paid(self) -> int:
        return int(self.kanjo.balance(self.payee, "JPY").balance)


@pytest.fixture
def ledger() -> Iterator[Ledger]:
    kanjo = Kanjo(os.environ["KANJO_NODE"])
    operator = kanjo.account(
        Key.from_file(Path(os.environ["KANJO_DEV"], "home/keys/operator.json"))
    )
    key = Key.generate()
    payer, payee = operator.create_user(key=key), operator.create_user(key=Key.generate())
    operator.issue(to=payer.wallet, amount="1000", token="JPY")
    ledger = Ledger(kanjo, operator, key, payer, payee.wallet, [kanjo])
    yield ledger
    for client in ledger.clients:
        client.close()
