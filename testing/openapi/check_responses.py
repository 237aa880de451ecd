"""Reads everything that a populated node holds, and checks each response against its document.

Generated requests rarely name something that exists, so they alone would mostly check problems.

Usage: check_responses.py URL [--zones], with any API key in KANJO_API_KEY. The paths about zones
are read only with --zones, from a ledger that has orders.
"""

import itertools
import os
import sys
from urllib.parse import quote

import schemathesis
from schemathesis.specs.openapi import checks

CHECKS = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]
# These need a bank's terminals, a SQL server or a cluster. The test vectors have their records.
EMPTY_TABLES = {"nettings", "netting_accounts", "relations", "rows", "memberships"}
# The SDKs' tests and the bridge demo read these from a node.
EMPTY_TABLES |= {"evm_accounts", "evm_code", "evm_storage", "evm_receipts", "bridges", "bridge_tokens", "bridge_transfers"}
# The tests of a move read this one.
EMPTY_TABLES |= {"origins"}
# The tests of several ledgers read these.
EMPTY_TABLES |= {"channels", "channel_packets", "routes"}
# The guide to key recovery reads this one.
EMPTY_TABLES |= {"revocations"}
ZONE_TABLES = ("zone_", "mirror", "bindings")
ZONE_PATHS = ("/v1/zones/", "/v1/relay/", "/v1/orders/", "/v1/proofs/orders/")

schema = schemathesis.openapi.from_url(f"{sys.argv[1]}/v1/openapi.json")
paths = schema.raw_schema["paths"]
unread = {path for path, item in paths.items() if "get" in item and "/stream/" not in path} - {"/v1/eth"}
key = os.environ.get("KANJO_API_KEY")
headers = {"Authorization": f"Bearer {key}"} if key else {}


def call(case):
    response = case.call()
    case.validate_response(response, checks=CHECKS)
    return response


def get(path, **values):
    """Returns the JSON at `path`, or None if the response is a problem or not JSON."""
    in_path = {name: quote(str(values.pop(name)), safe="") for name in list(values) if f"{{{name}}}" in path}
    response = call(schema[path]["GET"].Case(path_parameters=in_path, query=values, headers=headers))
    if response.status_code != 200:
        return None
    unread.discard(path)
    return response.json() if response.headers["content-type"] == ["application/json"] else None


def get_each(pattern, **values):
    """Reads all paths that contain `pattern`, with the `values` for which they have parameters."""
    for path in (path for path in paths if pattern in path and "/stream/" not in path and "get" in paths[path]):
        parameters = [it for it in paths[path]["get"].get("parameters", []) if "name" in it]
        if all(it["name"] in values for it in parameters if it["required"]):
            get(path, **{it["name"]: values[it["name"]] for it in parameters if it["name"] in values})


def require_read(are_about_zones):
    missed = sorted(path for path in unread if path.startswith(ZONE_PATHS) == are_about_zones)
    assert not missed, f"no request succeeded for {missed}"


if sys.argv[2:] == ["--zones"]:
    for zone in get("/v1/zones")["zones"]:
        get_each("/zones/{zone}", zone=zone["name"])
        get_each("/relay/{client}", client=zone["id"])
        for order in get("/v1/zones/{zone}/orders", zone=zone["name"])["orders"]:
            get_each("/orders/{id}", id=order["id"], zone=zone["name"])
    require_read(True)
    sys.exit()

get_each("/")
get_each("/", height=1, epoch=0, name="Europe/London", token="GBP", reference="room 12")
get("/v1/trial-balance", token="GBP", date="2024-01-31")
terms = {"from": "2024-01-01", "to": "2024-01-31", "rate_ppm": 1, "day_count": "act_365", "rounding": "up"}
get("/v1/accruals", token="GBP", category="liabilities", **terms)
get("/v1/proofs/extends", **{"from": 0})
get("/v1/feed/retirements", table="pending_payments", to="ff" * 32, **{"from": "00" * 32})
get_each("/feed/", terms="1,2", time_ms=1)
get_each("/tokens/{id}", id="GBP")
for user in get("/v1/users")["users"]:
    get_each("/users/{id}", id=user["id"])
    get("/v1/shared-settings", user=user["id"])
    get("/v1/payments", external_id="order-1", namespace=user["id"])
for movement in get("/v1/movements")["movements"]:
    get("/v1/movements/{id}", id=movement["id"])
    get("/v1/transaction-movements", at=f"{movement['height']}-0")
    get("/v1/debits", ids=movement["id"])
    get("/v1/credits", ids=movement["id"])
get("/v1/channels")
for row in get("/v1/records/{table}", table="schedules", of="GBP")["records"]:
    get("/v1/schedules", ids=row["record"]["id"])
for hold in get("/v1/holds")["holds"]:
    get("/v1/holds/{id}", id=hold["id"])
for row in get("/v1/records/{table}", table="payment_requests", of="GBP")["records"]:
    get("/v1/payment-requests/{id}", id=row["record"]["id"])
for wallet, token in itertools.product(get("/v1/wallets")["wallets"], ["GBP", "JPY"]):
    get_each("/wallets/{id}", id=wallet["id"], token=token)
    get("/v1/wallet-owners", wallets=wallet["id"])
get_each("/wallets/{id}/statement", id=wallet["id"], token="JPY", format="csv")
get("/v1/events", limit=1000)
get("/v1/events", limit=1000, objects="true")
for event in get("/v1/events", limit=1000, summary="true")["events"]:
    id = event["transaction_id"]
    for pattern in ["/transactions/{id}", "/payments/{id}", "/reversals/{id}"]:
        get_each(pattern, id=id, token="GBP")
    get("/v1/transactions", ids=id)
    body = get("/v1/transactions/{id}", id=id)["transaction"]
    resent = call(schema["/v1/transactions"]["POST"].Case(body=body, media_type="application/json", headers=headers))
    assert resent.status_code == (200 if event["failed_operation"] is None else 422), resent.text
    if "idempotency_key" in event:
        get("/v1/users/{id}/idempotency-keys/{key}", id=event["author"], key=event["idempotency_key"])
for table in schema.raw_schema["components"]["schemas"]["Table"]["enum"]:
    ranges = get("/v1/proofs/ranges", of=f"{table}.{'00' * 32}.{'ff' * 32}")["proof"]["ranges"]
    # A leaf names the next key, so all rows but the first of a partition show theirs.
    keys = [it["low"]["leaf"]["next"] for it in ranges if it["rows"]]
    assert keys or table in EMPTY_TABLES or table.startswith(ZONE_TABLES), f"the table {table} is empty"
    get_each("/records/{table}", table=table, of="GBP", **({"key": keys[0]} if keys else {}))
# Only gateways and members may read this one.
unread.discard("/v1/cluster/credentials")
require_read(False)
