"""HTTP to several nodes: connection pools, failover, bounded responses and retried reads.

Invariants:
- An API key is sent only over TLS or to a loopback address, and no redirect is followed.
- `UnsentError` is raised only if no byte of the request can have reached a node.
"""

import ipaddress
import json
import os
import random
import re
import ssl
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http.client import HTTPException
from urllib.parse import urlencode

import urllib3
from urllib3 import exceptions

from . import codec
from .errors import (
    ApiError,
    InvalidArgumentError,
    KanjoError,
    LedgerRestoredError,
    UnreachableError,
)

Query = Mapping[str, object]

_RESPONSE_BYTES_MAX = 64 << 20
_CHUNK_BYTES = 64 << 10
_IDLE_CONNECTIONS_MAX = 32
_BACKOFF_INITIAL_S = 0.05
_BACKOFF_MAX_S = 2.0
# An attempt gets extra time to upload its transactions at this rate.
_UPLOAD_BYTES_PER_S = 32 << 10
# The start of the code of an error response that is not a problem.
_FOREIGN = "http_"
JSON_RPC_PATH = "/v1/eth"
# The codes of EIP-1474 in which a node wraps an HTTP error, as `CODE: DETAIL`.
_STATUS_OF_RPC_CODE = {-32002: 503, -32005: 429}


class UnsentError(UnreachableError):
    """The connection could not be made."""


class Backoff:
    """The pauses between the attempts of one request, and the count of failed connections."""

    def __init__(self, nodes: int) -> None:
        self._nodes, self._pause_s, self._unsent = nodes, _BACKOFF_INITIAL_S, 0

    def next_pause_s(self, error: KanjoError | None) -> float:
        self._unsent = self._unsent + 1 if isinstance(error, UnsentError) else 0
        pause_s = self._pause_s / 2 + (error.retry_after_s if isinstance(error, ApiError) else 0)
        self._pause_s = min(2 * self._pause_s, _BACKOFF_MAX_S)
        # Jitter is added to `Retry-After`, so that clients that were refused together return apart.
        return pause_s + random.random() * min(pause_s, _BACKOFF_MAX_S)

    @property
    def is_hopeless(self) -> bool:
        """Whether the connection to every node has failed twice in a row."""
        return self._unsent >= 2 * self._nodes


def _parse_url(node: str, has_key: bool) -> urllib3.util.Url:
    try:
        url = urllib3.util.parse_url(node)
    except exceptions.LocationParseError:
        url = urllib3.util.Url()
    if url.scheme not in ("http", "https") or not url.host or url.auth or url.query or url.fragment:
        raise InvalidArgumentError("the URL of a node has the form http[s]://HOST[:PORT][/PATH]")
    try:
        is_loopback = ipaddress.ip_address(url.host.strip("[]")).is_loopback
    except ValueError:
        is_loopback = url.host == "localhost"
    if has_key and url.scheme == "http" and not is_loopback:
        raise InvalidArgumentError(f"{node} would receive the API key unencrypted; use https")
    return url


def _problem(response: urllib3.BaseHTTPResponse, body: bytes) -> ApiError:
    try:
        problem = json.loads(body)
        code, detail, field = str(problem["code"]), str(problem["detail"]), problem.get("field")
        if code == "ledger_restored":
            common_height, after = int(problem["common_height"]), str(problem["resume_after"])
            return LedgerRestoredError(detail, field, common_height, after)
    except ValueError, KeyError, TypeError, RecursionError:
        code, detail, field = f"{_FOREIGN}{response.status}", "the response is not from Kanjo", None
    error = ApiError(response.status, code, detail, field)
    wait = response.headers.get("retry-after", "")
    # With other statuses the pause is meant for this node, and the next attempt goes to another.
    if response.status == 429 and re.fullmatch("[0-9]{1,4}", wait):
        error.retry_after_s = int(wait)
    return error


def _raise_if_temporary(body: bytes) -> None:
    """Raises a temporary JSON-RPC error as the HTTP error that it wraps, so that it is retried."""
    with suppress(ValueError, RecursionError):
        match json.loads(body):
            case {"error": {"code": int(code), "message": str(text)}} if (
                code in _STATUS_OF_RPC_CODE
            ):
                problem = re.fullmatch("([a-z_]+): (.*)", text, re.DOTALL)
                if problem and problem[1] not in ("dropped", "retired"):
                    raise ApiError(_STATUS_OF_RPC_CODE[code], problem[1], problem[2])


def decode[T](kind: type[T] | str, body: bytes) -> T:
    """Parses the body of a successful response."""
    try:
        return codec.parse(kind, body)
    except InvalidArgumentError as error:
        raise ApiError(200, "invalid_response", error.detail) from None


class Transport:
    """The connections of one client. It keeps using a node until that node fails."""

    def __init__(
        self,
        nodes: Sequence[str],
        api_key: str | None,
        tls: ssl.SSLContext | None,
        timeout_s: float,
    ) -> None:
        self.urls = [_parse_url(node, api_key is not None) for node in nodes]
        if not self.urls:
            raise InvalidArgumentError("at least one node is needed")
        self._headers = {"accept": "application/json"}
        if api_key is not None:
            if not re.fullmatch("[!-~]+", api_key.strip()):
                raise InvalidArgumentError("an API key consists of visible ASCII characters")
            self._headers["authorization"] = f"Bearer {api_key.strip()}"
        self._tls, self._timeout_s = tls, timeout_s
        self._pools: dict[int, urllib3.PoolManager] = {}
        self._current = self._height = 0
        # That of the first response, or of the last restore that the caller was told of.
        self._timeline: str | None = None
        self._lock = threading.Lock()
        self.closed = threading.Event()

    def close(self) -> None:
        self.closed.set()
        pools = self._pool()
        for key in pools.pools.keys():  # noqa: SIM118 (the container cannot be iterated)
            pools.pools[key].close()

    def observe(self, height: int) -> None:
        """Makes later reads reflect at least this height."""
        with self._lock:
            self._height = max(self._height, height)

    def _pool(self) -> urllib3.PoolManager:
        # A forked worker must not share sockets with its parent.
        pid = os.getpid()
        return self._pools.get(pid) or self._pools.setdefault(
            pid,
            urllib3.PoolManager(
                len(self.urls), maxsize=_IDLE_CONNECTIONS_MAX, retries=False, ssl_context=self._tls
            ),
        )

    def attempt_timeout_s(self, total_s: float, deadline: float, size: int = 0) -> float:
        """Returns the time for one attempt with `size` bytes, leaving some for other nodes."""
        share_s = total_s / 3 if len(self.urls) > 1 else total_s
        return max(0.001, min(share_s + size / _UPLOAD_BYTES_PER_S, deadline - time.monotonic()))

    def request(self, target: str, timeout_s: float, body: bytes | str | None = None) -> bytes:
        """Sends one GET, or a POST of frames or JSON text. The next node replaces a faulty one."""
        node = self._current
        try:
            return self._exchange(self.urls[node].url.rstrip("/") + target, timeout_s, body)
        except KanjoError as error:
            if not isinstance(error, ApiError) or is_node_fault(error):
                self.fail_over(node)
            raise

    def fail_over(self, node: int | None = None) -> None:
        """Moves on from `node`, by default the current one, unless another thread has."""
        with self._lock:
            if node in (None, self._current):
                self._current = (self._current + 1) % len(self.urls)

    def _exchange(self, url: str, timeout_s: float, body: bytes | str | None) -> bytes:
        deadline, headers = time.monotonic() + timeout_s, dict(self._headers)
        if isinstance(body, str):
            headers["content-type"] = "application/json"
        if isinstance(body, bytes):
            headers["content-type"] = "application/octet-stream"
        else:
            with self._lock:
                seen = {"kanjo-at-least": self._height, "kanjo-timeline": self._timeline}
            headers |= {name: str(value) for name, value in seen.items() if value}
        try:
            response = self._pool().urlopen(
                "GET" if body is None else "POST",
                url,
                body=body,
                headers=headers,
                redirect=False,
                timeout=urllib3.Timeout(total=timeout_s),
                preload_content=False,
                decode_content=False,
            )
            content = bytearray()
            while chunk := response.read1(_CHUNK_BYTES):
                content += chunk
                if len(content) > _RESPONSE_BYTES_MAX or time.monotonic() > deadline:
                    response.close()
                    response.release_conn()
                    raise UnreachableError(f"the response of {url} is too large or too slow")
        except (exceptions.HTTPError, HTTPException, OSError) as error:
            is_unsent = isinstance(error, exceptions.ConnectTimeoutError) or any(
                isinstance(cause, ssl.SSLCertVerificationError) for cause in error.args
            )
            raise (UnsentError if is_unsent else UnreachableError)(f"{url}: {error}") from None
        problem = None if response.status == 200 else _problem(response, bytes(content))
        timeline = response.headers.get("kanjo-timeline")
        with self._lock:
            self._timeline = self._timeline or timeline
            if isinstance(problem, LedgerRestoredError) and timeline != self._timeline:
                self._timeline, self._height = timeline, 0
        if problem:
            raise problem
        if url.endswith(JSON_RPC_PATH):
            _raise_if_temporary(bytes(content))
        return bytes(content)

    def get(self, path: str, query: Query | None = None, body: str | None = None) -> bytes:
        """Reads from any node that can answer, until the timeout. `None` values are left out."""
        given = {name: value for name, value in (query or {}).items() if value is not None}
        target = f"{path}?{urlencode(given)}" if given else path
        deadline, backoff = time.monotonic() + self._timeout_s, Backoff(len(self.urls))
        while not self.closed.is_set():
            try:
                return self.request(target, self.attempt_timeout_s(self._timeout_s, deadline), body)
            except KanjoError as error:
                pause_s = backoff.next_pause_s(error)
                is_late = time.monotonic() + pause_s >= deadline
                if not is_temporary(error) or backoff.is_hopeless or is_late:
                    raise
            self.closed.wait(pause_s)
        raise UnreachableError("the client is closed")

    def read[T](
        self, kind: type[T], path: str, query: Query | None = None, body: str | None = None
    ) -> T:
        return decode(kind, self.get(path, query, body))


def is_foreign(error: KanjoError) -> bool:
    """Returns whether the response was not Kanjo's, and so says nothing about the request."""
    return error.code == "invalid_response" or error.code.startswith(_FOREIGN)


def is_node_fault(error: ApiError) -> bool:
    """Returns whether another node may give a better answer."""
    return error.status == 421 or error.status >= 500


def is_temporary(error: KanjoError) -> bool:
    """Returns whether repeating the same read may succeed."""
    if isinstance(error, ApiError):
        return is_node_fault(error) or error.status == 429
    return isinstance(error, UnreachableError)
