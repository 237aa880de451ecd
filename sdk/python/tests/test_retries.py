"""Retries against a scripted node, with a simulated clock and fixed randomness."""

import io
import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from urllib3 import HTTPResponse

from kanjo import Kanjo, OutcomeUnknownError, RefusedError
from kanjo._submitter import Submission, Submitter
from kanjo._transport import Transport


class Network:
    """Gives every request the same response, and records when it was sent."""

    def __init__(self, patch: pytest.MonkeyPatch, status: int, body: object) -> None:
        self.status, self.body, self.now = status, json.dumps(body).encode(), 0.0
        self.times: list[float] = []
        self.transport = Transport(["http://127.0.0.1:1", "http://127.0.0.1:2"], None, None, 1)
        self.urlopen = Mock(side_effect=self.respond)
        for module in ("_transport", "_submitter"):
            patch.setattr(f"kanjo.{module}.time", SimpleNamespace(monotonic=lambda: self.now))
        patch.setattr("random.random", lambda: 0.5)
        patch.setattr(self.transport, "_pool", lambda: self)
        patch.setattr(self.transport.closed, "wait", self.wait)

    def respond(self, *_: object, **__: object) -> HTTPResponse:
        self.times.append(self.now)
        headers = {} if self.status == 200 else {"retry-after": "1"}
        return HTTPResponse(io.BytesIO(self.body), headers, self.status, preload_content=False)

    def wait(self, pause_s: float) -> None:
        self.now += pause_s
        if self.now > 60:
            self.transport.closed.set()

    def submit(self, *deadlines: float, size: int = 1) -> BaseException | None:
        batch = [Submission(Mock(data=bytes(size)), deadline) for deadline in deadlines]
        Submitter(self.transport, 60, len(batch))._deliver(batch)
        return batch[-1].future.exception()

    def pauses(self) -> list[float]:
        return [later - self.times[index] for index, later in enumerate(self.times[1:])]


# One and a half times the sum of `Retry-After` and a backoff that doubles up to its limit.
PAUSES = pytest.approx([1.5375, 1.575, 1.65, 1.8, 2.1, 2.7, 3, 3])


def test_jitter_is_added_to_retry_after(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, 429, {"code": "overloaded", "detail": ""})
    # The deadline of the first transaction falls into a pause of the second.
    assert isinstance(network.submit(0.5, 60), RefusedError)
    assert network.pauses()[:8] == PAUSES


def test_a_subscription_backs_off(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, 429, {"code": "overloaded", "detail": ""})
    assert list(Kanjo._events(Mock(_transport=network.transport), "0", (0,), None)) == []
    assert network.pauses()[:8] == PAUSES


@pytest.mark.parametrize(
    ("field", "error"), [("block", RefusedError), ("index", OutcomeUnknownError)]
)
def test_an_overloaded_outcome_is_retried_and_can_leave_doubt(
    monkeypatch: pytest.MonkeyPatch, field: str, error: type[Exception]
) -> None:
    outcome = {"outcome": "refused", "refusal": "overloaded", "field": field}
    network = Network(monkeypatch, 200, {"outcomes": [outcome]})
    assert isinstance(network.submit(60), error)
    assert network.pauses()[:2] == pytest.approx([0.0375, 0.075])


def test_an_attempt_has_extra_time_for_its_upload(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, 401, {"code": "unauthenticated", "detail": ""})
    network.submit(60, size=1 << 20)
    assert network.urlopen.call_args.kwargs["timeout"].total == pytest.approx(20 + 32, abs=0.01)
