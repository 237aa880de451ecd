"""The part of Schemathesis's configuration that TOML cannot express: ids, and rules beyond schemas."""

import re

import schemathesis
from hypothesis import strategies
from schemathesis.core.failures import AcceptedNegativeData
from schemathesis.openapi.checks import RejectedPositiveData

# Rules that JSON Schema cannot express, so that a request which fits its schema can be refused. Each
# gives the operations and the `field` of the problem. Any other refusal is a mismatch.
RULES = [
    # A cursor or event id must come from the server.
    (".*", "cursor|after"),
    # A pattern cannot bound a number: that of a token or posting has 32 bits.
    (".*", "token|from_token|tokens.*|payment"),
    ("get_token|list_holders|get_payment|get_movement|refund_split|prove_token", "id"),
    # The start of a range must precede its end, and a range has either dates or times.
    ("prove_extension|.*_statement", "from|to|from_ms|to_ms"),
    # A term has 64 bits, a range of heights is not empty, and a list of heights has no start.
    ("search_feed|list_feed_blocks", "terms|from|heights"),
    # Time zones are named by the IANA database.
    (".*_statement", "time_zone"),
    # Only a token with books has value dates, and their days are those of its time zone.
    (".*_statement", "by"),
    # A date is in the years 1900 to 9998, and not in the future. Only a token without books takes a zone.
    ("get_trial_balance", "date|time_zone"),
    # A period has at most 3,660 days, a rate 32 bits, and either wallets or a category are named.
    ("list_accruals", "from|to|rate_ppm|wallets"),
    # Each id in a list has a checksum.
    ("get_schedules|get_wallet_owners", "ids|wallets"),
    # A height has 64 bits and a position 32.
    ("get_transaction_movements", "at"),
    # The form of a key depends on its table, and only some tables are listed.
    ("get_record|list_record.*|prove_record|prove_ranges", "table|key|of|id"),
    # The namespace has a default only for a credential with one user.
    ("find_payments|find_movements|find_holds", "namespace"),
    # Some statuses are only those of holds or of payments, and amounts have 128 bits.
    ("find_payments|find_movements|find_holds", "status|(min|max)_amount(_minor)?"),
    # A generated transaction is not signed, and breaks one of the rules in spec/codes.md.
    ("submit_transaction", ".*"),
    # A dry run takes only some operations, under the same rules, and its author must exist.
    ("dry_run", "operations.*|body[.].*"),
    # A published name must open a commitment on the ledger.
    ("publish_payee_name", "name"),
    # An amount is above zero and has at most the decimal places of its token.
    (".*", "amount(_minor)?"),
    # The limits of texts are in bytes, and they have no control characters.
    (".*", "external_id|category|metadata|reference"),
    # A split has an amount or `all`, and parts of one kind each that fit it.
    ("(create|dry_run)_split", "parts.*|portion.*|to"),
    # An exchange has two wallets, two tokens, and amounts as above.
    ("(create|dry_run)_exchange", "to|(pays|receives)[.](token|amount)"),
    ("(create|dry_run)_hold", "tolerance"),
    # An item of a batch has one member, which follows the rules of its own route.
    ("create_batch", "items.*"),
    # A freeze ends in the future, and the manager must hold the role.
    ("create_freeze|lift_freeze|create_chargeback", "until_ms|id"),
    # A repayment needs a debt and a balance.
    ("repay", "token"),
    # An event id has numbers of 64 and 32 bits.
    ("replay_parked_events", "event"),
    # The bounds of a period depend on its unit, and some fields need a period or exclude one.
    ("create_schedule", "count|milliseconds|times|time_zone|first_ms|on_insufficient_funds"),
    ("find_schedules", "customer"),
    # A payee name has no invisible characters, and only one that is set can be erased.
    ("create_customer|set_payee_name|erase_payee_name", "name|payee_name|customer"),
    # A key's name is new, its scopes exist and are its creator's, and it has not expired.
    ("create_api_key", "body|name|scopes|users|expires_ms"),
    # An update is a signed binary value.
    ("update_shared_settings", "body"),
    # A key belongs to the request that used it first.
    (".*", "Idempotency-Key"),
]


@schemathesis.hook
def filter_failure(context, failure, case, response):
    """Returns whether a failure is a mismatch."""
    if isinstance(failure, AcceptedNegativeData):
        # HTTP requires a server to ignore unknown headers.
        return "in header - object with unexpected properties" not in failure.message
    if not isinstance(failure, RejectedPositiveData):
        return True
    problem = response.json()
    if "outcome" in problem:
        # The request was accepted, and its transaction failed on the ledger's state.
        return False
    id, field = case.operation.definition.raw["operationId"], problem.get("field", "")
    return not any(re.fullmatch(ids, id) and re.fullmatch(fields, field, re.DOTALL) for ids, fields in RULES)


def require_listed_problems(document, operation):
    """Replaces the default response, which suits generators, with exactly the listed statuses, codes and headers."""
    del operation["responses"]["default"]
    shared = document["components"]["responses"]["ErrorResponse"]
    for status in operation["x-problems"]:
        codes = document["x-problem-codes"][status]
        pattern = "|".join("[0-9A-Z]{5}" if code == "SQLSTATE" else code for code in codes)
        narrowed = {"properties": {"status": {"const": int(status)}, "code": {"pattern": f"^({pattern})$"}}}
        schema = {"allOf": [{"$ref": "#/components/schemas/ProblemDetails"}, narrowed]}
        headers = {name: {**it, "required": True} for name, it in shared["headers"].items() if status in it["description"]}
        content = {"application/problem+json": {"schema": schema}}
        operation["responses"][status] = {"description": "A problem.", "headers": headers, "content": content}


@schemathesis.hook
def before_load_schema(context, document):
    """Takes ids from the document's examples, because no pattern can express their checksums."""
    for item in document["paths"].values():
        for operation in item.values():
            require_listed_problems(document, operation)
    for schema in document["components"]["schemas"].values():
        if schema.get("format", "").startswith("bech32m-"):
            schemathesis.openapi.format(schema["format"], strategies.sampled_from(schema["examples"]))


@schemathesis.hook
def before_call(context, case, kwargs):
    # JSON Schema counts 1.0 as an integer, but the servers do not.
    case.body = without_zero_fractions(case.body)
    # A request for a future height waits for it, and can then get 503 `behind`, as documented.
    # Likewise, every request from an unknown timeline gets 409.
    for values, name in [(case.headers, "kanjo-at-least"), (case.headers, "kanjo-timeline"), (case.query, "height")]:
        if re.fullmatch("[0-9]+", str(values.get(name))) and int(values[name]) < 2**64:
            values[name] = "0"


def without_zero_fractions(value):
    if isinstance(value, dict):
        return {name: without_zero_fractions(member) for name, member in value.items()}
    if isinstance(value, list):
        return [without_zero_fractions(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value
