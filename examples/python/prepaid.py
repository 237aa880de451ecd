"""A prepaid app: customer, top-up, payment, hold and capture, refund, statement, webhook."""

import os
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import uuid4

from kanjo import FailedError, Kanjo, Key, WebhookError, verify_webhook

directory = Path(sys.argv[1] if len(sys.argv) > 1 else "kanjo-dev")
node = os.environ.get("KANJO_NODE", "http://127.0.0.1:8480")
kanjo = Kanjo(node, genesis=directory / "genesis.json")
operator = kanjo.account(Key.from_file(directory / "home/keys/operator.json"))
run = uuid4().hex[:8]  # External ids are permanent, so each run needs its own.

# A real app stores each customer's key, or lets the customer's device hold it.
alice = operator.create_user(key=Key.generate(), external_id=f"C-{run}", category="customer")
shop = operator.create_user(key=Key.generate(), external_id=f"M-{run}", category="merchant")
operator.issue(to=alice.wallet, amount="5000", token="JPY", idempotency_key=f"top-up-{run}")

# With an idempotency key, a repeated call pays once.
for _ in range(2):
    order = alice.pay(to=shop.wallet, amount="1200", token="JPY", idempotency_key="order-1")
try:
    alice.pay(to=shop.wallet, amount="9999", token="JPY")
except FailedError as error:
    print("declined:", error.code)

in_an_hour = datetime.now(timezone.utc) + timedelta(hours=1)
hold = alice.hold(to=shop.wallet, amount="2000", token="JPY", expires_at=in_an_hour)
shop.capture(hold=hold.hold_id, amount="1500")
shop.refund(payment=order.id, amount="200")
print("balance:", kanjo.balance(alice.wallet, "JPY").available, "JPY")

# The statement is verified from the genesis file: the node cannot omit or change an entry.
for entry in kanjo.prove_statement(alice.wallet, "JPY").entries:
    if entry.is_booked:
        kind, amount = entry.posting.kind, entry.posting.amount_minor
        print(f"{kind:8} {entry.direction:6} {amount:5} {entry.after.booked_minor:5}")


class ShopWebhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        try:
            for entry in verify_webhook(secret.read_text(), self.headers, body).entries:
                print("webhook:", entry.kind, entry.direction, entry.amount_minor, entry.symbol)
            self.send_response_only(204)
        except WebhookError:
            self.send_response_only(401)
        self.end_headers()


# `kanjo events` normally runs as a service. Here it delivers the shop's three payment events.
with TemporaryDirectory() as state, HTTPServer(("127.0.0.1", 0), ShopWebhook) as server:
    secret, url = Path(state, "secret"), f"http://127.0.0.1:{server.server_port}"
    subprocess.check_output(["kanjo", "events", "secret", "--secret-file", secret])
    files = [f"--secret-file={secret}", f"--cursor-file={state}/cursor"]
    command = ["kanjo", "events", "--webhook", url, "--wallet", shop.wallet, *files]
    command.append("--type=payment.*")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as relay:
        for _ in range(3):
            server.handle_request()
        relay.terminate()
