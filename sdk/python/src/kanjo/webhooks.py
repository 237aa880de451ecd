"""Verifies the webhooks that `kanjo events` sends, which follow Standard Webhooks."""

from collections.abc import Iterable
from typing import Protocol

from standardwebhooks import Webhook, WebhookVerificationError

from . import codec
from . import types as t
from .errors import InvalidArgumentError, WebhookError


class Headers(Protocol):
    """The headers of a request: a dict, or the header object of any web framework."""

    def items(self) -> Iterable[tuple[str, str]]: ...


def verify_webhook(secret: str, headers: Headers, body: bytes) -> t.Event:
    """Returns the event in the raw body of a request, or raises `WebhookError`.

    `secret` is the text of the secret file: one `whsec_…` per line, any of which may have signed.
    An event can arrive more than once; recognise a repeat by its `id`.
    """
    try:
        webhooks = [Webhook(line) for line in secret.split()]
    except Exception:
        webhooks = []
    if not webhooks:
        raise InvalidArgumentError("each webhook secret must be whsec_ and base64")
    for webhook in webhooks:
        try:
            webhook.verify(body, dict(headers.items()), json_parse=False)
            return codec.parse(t.Notification, body).data
        except (WebhookVerificationError, ValueError) as error:
            reason = str(error)
    raise WebhookError(reason)
