"""Users with their signers, and the builder of atomic transactions."""

from __future__ import annotations

import json
import re
import secrets
import time
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Unpack

from . import codec, ids
from . import types as t
from ._plain_operations import PlainOperations
from .books import due_accruals
from .errors import ApiError, InvalidArgumentError
from .keys import Signer
from .operations import Amount, Day, LabelOptions, Options, TokenRef, sorted_users
from .transaction import Receipt, Transaction

if TYPE_CHECKING:
    from .client import Kanjo

_PAYEE_NAME = "payee_name"
# The names that a node accepts. Committing to another would withdraw the user's present name.
_VALID_NAME = re.compile(
    r"(?!\s)[^\x00-\x1f\x7f-\x9f\xad\u061c\u200b\u200e\u200f\ufeff\u2028-\u202e\u2060-\u206f"
    r"\u034f\u115f\u1160\u180e\u2800\u3164\uffa0\U000e0000-\U000e007f\ud800-\udfff]{1,140}(?<!\s)"
)


class Account(PlainOperations[Receipt]):
    """A user and the signers that act for it. Get one from `Kanjo.account`.

    Each operation is submitted at once, and returns when it is final.
    """

    def __init__(
        self,
        kanjo: Kanjo,
        signers: Sequence[Signer],
        user: t.UserId | None,
        access: t.Access | None,
        wallet: t.WalletId | None,
    ) -> None:
        if access is None and len(signers) != 1:
            raise InvalidArgumentError("pass one signer, or several with their `access`")
        access = access or t.AccessSingle(value=signers[0].public_key)
        keys, threshold = (
            (access.keys, access.threshold)
            if isinstance(access, t.AccessShared)
            else ([access.value], 1)
        )
        by_key = {signer.public_key: signer for signer in signers}
        # The ledger wants exactly as many signatures as the threshold, in the order of the keys.
        self._signers = [(at, by_key[key]) for at, key in enumerate(keys) if key in by_key][
            :threshold
        ]
        if len(self._signers) < threshold:
            raise InvalidArgumentError(f"the signers must hold {threshold} of the user's keys")
        self._key_count = len(keys)
        self.kanjo, self.access = kanjo, access
        self.user = (
            ids.user_id(kanjo.chain, access) if user is None else codec.from_json("UserId", user)
        )
        self.wallet = ids.wallet_id(kanjo.chain, self.user) if wallet is None else wallet

    def __repr__(self) -> str:
        return f"Account({self.user})"

    def transaction(
        self, *, idempotency_key: str | None = None, signed_by: Iterable[Account] = ()
    ) -> TransactionBuilder:
        """Starts an atomic transaction, which may also spend from the wallets of `signed_by`."""
        return TransactionBuilder(self, idempotency_key, signed_by)

    def add(self, operation: t.Operation, **options: Unpack[LabelOptions]) -> Receipt:
        return self.transaction().add(operation, **options).submit()

    def create_user(self, *, key: Signer, **options: Unpack[LabelOptions]) -> Account:
        """Creates a user with one key and its wallet, both with the label, and returns it."""
        access = t.AccessSingle(value=key.public_key)
        self.transaction().create_user(access=access, **options).submit()
        return self.kanjo.account(key)

    def pay_interest(
        self,
        *,
        accruals: t.AccrualPage,
        counterparty: t.WalletId | None = None,
        value_date: Day | None = None,
        **options: Unpack[Options],
    ) -> Receipt | None:
        """Pays what is due of a page of accruals in one transaction, or returns `None`."""
        transaction = self.transaction(**options)
        if not due_accruals(accruals):
            return None
        if value_date is not None:
            transaction.value_date(value_date)
        return transaction.pay_interest(accruals=accruals, counterparty=counterparty).submit()

    def attest_payee_name(self, *, user: t.UserId, name: str) -> t.PublishedName:
        """Registers the name that payers see for a user of whom this account is the sponsor.

        It commits to the name on the ledger, and then gives it to the nodes. Repeat the call if it
        fails, and after a restore.
        """
        if not (
            isinstance(name, str) and _VALID_NAME.fullmatch(name) and any(map(str.isalnum, name))
        ):
            raise InvalidArgumentError(
                "a name has 1 to 140 visible characters, with a letter or digit and no space at "
                "either end"
            )
        if not self._may_attest(user):
            raise InvalidArgumentError(
                "only its sponsor attests a user's name, and only an operator its own"
            )
        salt = secrets.token_bytes(32)
        commitment = ids.attribute_commitment(salt, _PAYEE_NAME, name)
        self.add(t.OperationSetAttribute(user=user, name=_PAYEE_NAME, commitment=commitment))
        opening = json.dumps({"user": user, "name": name, "salt": salt.hex()})
        return self.kanjo._transport.read(t.PublishedName, "/v1/payee-names", body=opening)

    def _may_attest(self, user: t.UserId) -> bool:
        # The ledger lets a user overwrite its sponsor's commitment, which would withdraw the name.
        if user == self.user:
            genesis = self.kanjo.genesis
            operators = (it for it in genesis.users if it.name in genesis.rules.operators)
            return any(ids.user_id(self.kanjo.chain, it.access) == user for it in operators)
        try:
            record = self.kanjo.user(user).current.record
        except ApiError as error:
            # If the API key cannot read the user, the ledger still refuses all but its sponsor.
            if error.status in (403, 404):
                return True
            raise
        return isinstance(record, t.UserRecord) and record.sponsor == self.user


class TransactionBuilder(PlainOperations["TransactionBuilder"]):
    """Collects operations, which take effect in order and all or not at all. Not thread-safe."""

    def __init__(
        self, author: Account, idempotency_key: str | None, signed_by: Iterable[Account]
    ) -> None:
        self.kanjo, self.user, self.wallet = author.kanjo, author.user, author.wallet
        others = {account.user: account for account in signed_by if account.user != author.user}
        parties = sorted_users(others)
        self._accounts = [author, *(others[user] for user in parties)]
        self._operations: list[t.Operation] = [t.OperationParties(users=parties)] if parties else []
        self._idempotency_key = idempotency_key
        self._signed: Transaction | None = None

    def add(self, operation: t.Operation, **options: Unpack[LabelOptions]) -> TransactionBuilder:
        # A misspelt `idempotency_key` must not be ignored.
        if unknown := options.keys() - LabelOptions.__annotations__.keys():
            raise InvalidArgumentError(f"unknown argument {min(unknown)!r}")
        if self._signed:
            raise InvalidArgumentError("the transaction is already signed; start a new one")
        if (key := options.pop("idempotency_key", None)) is not None:
            if self._idempotency_key not in (None, key):
                raise InvalidArgumentError("a transaction has only one idempotency key")
            self._idempotency_key = key
        self._operations.append(operation)
        if any(value is not None for value in options.values()):
            label = t.OperationLabel(
                target=self._target_of(operation),
                external_id=options.get("external_id"),
                category=options.get("category"),
                metadata=dict(options.get("metadata") or {}),
            )
            self._operations.append(label)
        return self

    def _target_of(self, operation: t.Operation) -> t.LabelTarget:
        """Returns the user or wallet that the last operation creates, or else that operation."""
        chain = self.kanjo.chain
        if isinstance(operation, t.OperationCreateUser):
            return t.LabelTargetUser(value=ids.user_id(chain, operation.access, operation.number))
        if isinstance(operation, t.OperationCreateWallet):
            return t.LabelTargetWallet(
                value=ids.wallet_id(chain, operation.owner, operation.number)
            )
        return t.LabelTargetOperation(value=len(self._operations) - 1)

    def create_user(
        self, *, access: t.Access, **options: Unpack[LabelOptions]
    ) -> TransactionBuilder:
        """Creates a user and its wallet number 0, both with the label."""
        self.add(t.OperationCreateUser(access=access, number=0), **options)
        return self.create_wallet(number=0, owner=ids.user_id(self.kanjo.chain, access), **options)

    def require(self, condition: t.Condition) -> TransactionBuilder:
        """Makes the transaction fail unless the condition holds at this point."""
        return self.add(t.OperationRequire(condition=condition))

    def value_date(self, date: Day) -> TransactionBuilder:
        """Dates the payments, splits, issuances, redemptions and interest that follow.

        For a day before today, the token's accountant must sign.
        """
        return self.add(t.OperationValueDate(date=str(date)))

    def pay_interest(
        self, *, accruals: t.AccrualPage, counterparty: t.WalletId | None = None
    ) -> TransactionBuilder:
        """Pays or charges what is due of a page of `Kanjo.accruals`, as the token's issuer.

        `counterparty` pays the interest, or on the debit side receives it. The owners of the
        wallets that pay must sign too. The amounts are the node's word.
        """
        if not (due := due_accruals(accruals)):
            raise InvalidArgumentError("no interest is due")
        for accrual in due:
            operation = t.OperationPayInterest(
                token=accruals.token,
                wallet=accrual.wallet,
                side=accruals.side,
                counterparty=self._payer(counterparty),
                terms=accruals.terms,
                amount_minor=accrual.amount_minor,
                height=accruals.height,
            )
            self.add(operation)
        return self

    def cap_fee(
        self, *, amount: Amount, token: TokenRef, max_fee: Amount, from_: t.WalletId | None = None
    ) -> TransactionBuilder:
        """Fails the transaction with `fee_too_high` if the fee for `amount` exceeds `max_fee`."""
        unit = self.kanjo.token(token)
        condition = t.ConditionFeeAtMost(
            wallet=self._payer(from_),
            token=unit.id,
            amount_minor=unit.to_units(amount),
            max_fee_minor=unit.to_units(max_fee),
        )
        return self.require(condition)

    def sign(self) -> Transaction:
        """Returns the signed transaction. Every call returns the same one, which is paid once."""
        self._signed = self._signed or self._sign()
        return self._signed

    def submit(self) -> Receipt:
        """Signs the transaction and passes it to `Kanjo.submit`."""
        return self.kanjo.submit(self.sign())

    def _sign(self) -> Transaction:
        removes_guardians = any(
            isinstance(it, t.OperationSetGuardians) and not it.grant.holders
            for it in self._operations
        )
        body = t.TransactionBody(
            version=2 if removes_guardians else 1,
            chain=self.kanjo.chain,
            author=self.user,
            valid_until_ms=time.time_ns() // 1_000_000 + self.kanjo.valid_for_ms,
            salt=secrets.randbits(64),
            operations=tuple(self._operations),
            idempotency_key=self._idempotency_key,
        )
        encoded = codec.to_bytes(body)
        digest, signatures, offset = ids.digest(ids.TRANSACTION_TAG, encoded), [], 0
        for account in self._accounts:
            for position, signer in account._signers:
                signatures.append(
                    t.KeySignature(key=offset + position, signature=signer.sign(digest))
                )
            offset += account._key_count
        signed = t.SignedTransaction(body=body, signatures=tuple(signatures))
        # The bytes of `signed`, without encoding the body again.
        data = b"".join(
            (encoded, codec.to_bytes(len(signatures), "u32"), *map(codec.to_bytes, signatures))
        )
        return Transaction(digest.hex(), signed, data)
