"""The methods that only put their arguments into an operation.

Generated from sdk/builders.json by `cargo xtask types`; do not edit.
"""

from __future__ import annotations

from collections.abc import Mapping  # noqa: F401, RUF100
from collections.abc import Sequence as List
from datetime import datetime
from typing import Unpack

from . import types as t
from .operations import Amount, Day, LabelOptions, Operations, Options, TokenRef, milliseconds


class PlainOperations[R](Operations[R]):
    """All operations of an `Account` or a `TransactionBuilder`."""

    def create_token(
        self,
        *,
        symbol: str,
        name: str,
        decimals: int,
        issuer: t.UserId | None = None,
        policy: t.Policy,
        grants: List[t.Grant] = (),
        **options: Unpack[Options],
    ) -> R:
        """Creates a token.

        Args:
            symbol: Short unique name, such as `JPY`.
            name: Long name.
            decimals: Decimal places of the display unit.
            issuer: The user who issues and redeems, and who holds every role not granted to others. Default: the author's user.
            policy: The token's charter, which is permanent and so must be stated. With an empty policy, nobody can ever freeze, seize, reverse or limit the token. A regulated issuer sets `freezable`, `seizable`, `reversal`, `credit`, and `amendments` to `controls`.
            grants: Initial role grants, in ascending order of role.
        """
        operation = t.OperationCreateToken(
            symbol=symbol,
            name=name,
            decimals=decimals,
            issuer=self.user if issuer is None else issuer,
            policy=policy,
            grants=tuple(grants),
        )
        return self.add(operation, **options)

    def issue(
        self,
        *,
        token: TokenRef,
        to: t.WalletId,
        amount: Amount,
        **options: Unpack[LabelOptions],
    ) -> R:
        """Mints new money. Signed by the issuer.

        Args:
            token: The token.
            to: Receiving wallet.
            amount: The amount.
        """
        operation = t.OperationIssue(
            token=self.kanjo.token(token).id,
            to=to,
            amount_minor=self.kanjo.token(token).to_units(amount),
        )
        return self.add(operation, **options)

    def redeem(
        self,
        *,
        token: TokenRef,
        from_: t.WalletId | None = None,
        amount: Amount,
        **options: Unpack[LabelOptions],
    ) -> R:
        """Burns money. Signed by the issuer, who must own the wallet.

        Args:
            token: The token.
            from_: Paying wallet. Default: the author's wallet.
            amount: The amount.
        """
        operation = t.OperationRedeem(
            token=self.kanjo.token(token).id,
            from_=self.wallet if from_ is None else from_,
            amount_minor=self.kanjo.token(token).to_units(amount),
        )
        return self.add(operation, **options)

    def rotate_keys(
        self,
        *,
        user: t.UserId,
        access: t.Access,
        **options: Unpack[Options],
    ) -> R:
        """Replaces a user's keys. Signed by that user with its current keys.

        Args:
            user: The user.
            access: The new keys, effective from the next transaction.
        """
        operation = t.OperationRotateKeys(
            user=user,
            access=access,
        )
        return self.add(operation, **options)

    def hold(
        self,
        *,
        token: TokenRef,
        from_: t.WalletId | None = None,
        to: t.WalletId,
        amount: Amount,
        expires_at: datetime,
        agent: t.UserId | None = None,
        linked: bool = False,
        reference: str = '',
        tolerance: Amount = '0',
        **options: Unpack[LabelOptions],
    ) -> R:
        """Creates a hold, which sets the funds aside. Signed by the owner of the paying wallet.

        Args:
            token: The token.
            from_: Paying wallet. Default: the author's wallet.
            to: Receiving wallet.
            amount: The amount to set aside.
            expires_at: Last ledger time at which the payment can be captured. The funds are released after that.
            agent: The user who may capture or release the hold; the receiving wallet's owner if absent.
            linked: Links this hold to the previous one in the transaction, so that they are captured or released together.
            reference: Payment reference of at most 64 bytes. It is public and permanent.
            tolerance: How much the agent may capture beyond the hold, such as a tip. It is not set aside, so that capture can be declined. A chain has no tolerance.
        """
        operation = t.OperationReserve(
            token=self.kanjo.token(token).id,
            from_=self.wallet if from_ is None else from_,
            to=to,
            amount_minor=self.kanjo.token(token).to_units(amount),
            expires_ms=milliseconds(expires_at),
            agent=agent,
            linked=linked,
            reference=reference,
            tolerance_minor=self.kanjo.token(token).to_units(tolerance),
        )
        return self.add(operation, **options)

    def release(
        self,
        *,
        hold: t.PendingId,
        **options: Unpack[Options],
    ) -> R:
        """Releases a hold and its whole chain. Signed by its agent.

        Args:
            hold: The first payment of the chain.
        """
        operation = t.OperationVoid(
            pending=hold,
        )
        return self.add(operation, **options)

    def agree_bundle(
        self,
        *,
        bundle: t.BundleId,
        **options: Unpack[LabelOptions],
    ) -> R:
        """Agrees to a bundle; the last agreement executes it. Signed by a party.

        Args:
            bundle: The bundle.
        """
        operation = t.OperationAgreeBundle(
            bundle=bundle,
        )
        return self.add(operation, **options)

    def decline_bundle(
        self,
        *,
        bundle: t.BundleId,
        **options: Unpack[Options],
    ) -> R:
        """Declines an open bundle. Signed by a party. As a system transaction, ends an expired one.

        Args:
            bundle: The bundle.
        """
        operation = t.OperationDeclineBundle(
            bundle=bundle,
        )
        return self.add(operation, **options)

    def cancel_schedule(
        self,
        *,
        schedule: t.ScheduleId,
        **options: Unpack[Options],
    ) -> R:
        """Cancels a scheduled payment. Signed by the payer, the payee or an operator.

        Args:
            schedule: The schedule.
        """
        operation = t.OperationCancelSchedule(
            schedule=schedule,
        )
        return self.add(operation, **options)

    def set_attribute(
        self,
        *,
        user: t.UserId,
        name: str,
        commitment: t.Hash,
        **options: Unpack[Options],
    ) -> R:
        """Commits to a personal attribute that is stored off the ledger. Signed by the user or its sponsor.

        Args:
            user: The user.
            name: Name, such as `legal_name`: `a`-`z`, `0`-`9`, `_`.
            commitment: `money::attribute_commitment`.
        """
        operation = t.OperationSetAttribute(
            user=user,
            name=name,
            commitment=commitment,
        )
        return self.add(operation, **options)

    def erase_attribute(
        self,
        *,
        user: t.UserId,
        name: str,
        **options: Unpack[Options],
    ) -> R:
        """Declares that an attribute was erased from its off-ledger storage. Signed by the user or by the custodian who committed to it.

        Args:
            user: The user.
            name: The attribute name.
        """
        operation = t.OperationEraseAttribute(
            user=user,
            name=name,
        )
        return self.add(operation, **options)

    def action(
        self,
        *,
        request: t.ActionRequest,
        evidence: List[t.ReversalEvidence] = (),
        **options: Unpack[Options],
    ) -> R:
        """Requests an administrative action. Signed by holders of its role. The action executes immediately if enough of them sign; otherwise it becomes a proposal for the others to approve.

        Args:
            request: The action and its justification.
            evidence: If the action names payments and executes immediately: a proof for each of their transactions, in the order in which it first names them.
        """
        operation = t.OperationAction(
            request=request,
            evidence=tuple(evidence),
        )
        return self.add(operation, **options)

    def approve_action(
        self,
        *,
        action: t.ActionId,
        evidence: List[t.ReversalEvidence] = (),
        **options: Unpack[Options],
    ) -> R:
        """Approves a proposed action, which executes once it has enough approvals. Signed by a holder of its role.

        Args:
            action: The action.
            evidence: If the action names payments and this approval executes it: a proof for each of their transactions, in the order in which it first names them.
        """
        operation = t.OperationApproveAction(
            action=action,
            evidence=tuple(evidence),
        )
        return self.add(operation, **options)

    def reject_action(
        self,
        *,
        action: t.ActionId,
        **options: Unpack[Options],
    ) -> R:
        """Rejects a proposed or delayed action. Signed by a holder of its role, by its proposer, or by the user whose keys it would replace. As a system transaction, ends an expired proposal.

        Args:
            action: The action.
        """
        operation = t.OperationRejectAction(
            action=action,
        )
        return self.add(operation, **options)

    def finish_action(
        self,
        *,
        action: t.ActionId,
        **options: Unpack[Options],
    ) -> R:
        """Executes an action whose delay has passed. Anyone may submit this.

        Args:
            action: The action.
        """
        operation = t.OperationFinishAction(
            action=action,
        )
        return self.add(operation, **options)

    def settle_claim(
        self,
        *,
        claim: t.ClaimId,
        **options: Unpack[Options],
    ) -> R:
        """Pays a claim from the debtor's current balance. Anyone may submit this.

        Args:
            claim: The claim.
        """
        operation = t.OperationSettleClaim(
            claim=claim,
        )
        return self.add(operation, **options)

    def change_membership(
        self,
        *,
        change: t.MembershipChange,
        **options: Unpack[Options],
    ) -> R:
        """Changes the cluster membership. Signed by as many governors as the genesis requires.

        Args:
            change: The change.
        """
        operation = t.OperationChangeMembership(
            change=change,
        )
        return self.add(operation, **options)

    def define(
        self,
        *,
        relation: t.RelationId | None = None,
        expected: t.Hash,
        change: t.RelationChange,
        **options: Unpack[Options],
    ) -> R:
        """Creates or alters a relation. Only its owner may alter it. Operators may create one, as may any user if token creation is open.

        Args:
            relation: The relation. On creation, optionally the number that it must be assigned.
            expected: Hash of the relation's record before the transaction; zero if this transaction creates it.
            change: The schema change.
        """
        operation = t.OperationDefine(
            relation=relation,
            expected=expected,
            change=change,
        )
        return self.add(operation, **options)

    def write(
        self,
        *,
        relation: t.RelationId,
        definition: t.Hash,
        changes: List[t.RowChange],
        **options: Unpack[Options],
    ) -> R:
        """Changes rows of a user-defined table. Requires the corresponding permissions.

        Args:
            relation: The table.
            definition: Hash of the table record that the changes were planned against, as of before the transaction; zero if this transaction creates the table.
            changes: The changes, in order.
        """
        operation = t.OperationWrite(
            relation=relation,
            definition=definition,
            changes=tuple(changes),
        )
        return self.add(operation, **options)

    def create_netting(
        self,
        *,
        token: TokenRef,
        context: t.Hash,
        members: List[t.NettingMember],
        timeouts: t.NettingTimeouts,
        **options: Unpack[Options],
    ) -> R:
        """Creates a netting among banks in one token (`docs/concepts/netting.md`). Signed by the token's issuer.

        Args:
            token: The token.
            context: Digest of the members' off-ledger agreement.
            members: 2 … `netting::MEMBERS_MAX` members, with distinct users.
            timeouts: Time limits of each round.
        """
        operation = t.OperationCreateNetting(
            token=self.kanjo.token(token).id,
            context=context,
            members=tuple(members),
            timeouts=timeouts,
        )
        return self.add(operation, **options)

    def pay_into_netting(
        self,
        *,
        netting: t.NettingId,
        member: int,
        from_: t.WalletId | None = None,
        amount_minor: t.Amount,
        **options: Unpack[Options],
    ) -> R:
        """Deposits into a member's confidential balance. Signed by the member.

        Args:
            netting: The netting.
            member: Number of the member.
            from_: Paying wallet, which must be that of the member's account. Default: the author's wallet.
            amount_minor: The amount. It is in smallest units.
        """
        operation = t.OperationPayIntoNetting(
            netting=netting,
            member=member,
            from_=self.wallet if from_ is None else from_,
            amount_minor=amount_minor,
        )
        return self.add(operation, **options)

    def pay_out_of_netting(
        self,
        *,
        netting: t.NettingId,
        member: int,
        to: t.WalletId,
        amount_minor: t.Amount,
        proof: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Withdraws from a member's confidential balance. Signed by the member.

        Args:
            netting: The netting.
            member: Number of the member.
            to: Receiving wallet, which must be that of the member's account.
            amount_minor: The amount. It is in smallest units.
            proof: Zero-knowledge proof that the balance covers the amount.
        """
        operation = t.OperationPayOutOfNetting(
            netting=netting,
            member=member,
            to=to,
            amount_minor=amount_minor,
            proof=proof,
        )
        return self.add(operation, **options)

    def open_netting_round(
        self,
        *,
        netting: t.NettingId,
        member: int,
        **options: Unpack[Options],
    ) -> R:
        """Opens the next round of a netting. Signed by a member.

        Args:
            netting: The netting.
            member: Number of the member.
        """
        operation = t.OperationOpenNettingRound(
            netting=netting,
            member=member,
        )
        return self.add(operation, **options)

    def post_to_netting(
        self,
        *,
        netting: t.NettingId,
        member: int,
        round: int,
        message: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Broadcasts a message to all members in a netting round. Signed by a member.

        Args:
            netting: The netting.
            member: Number of the member.
            round: Number of the round.
            message: At most `netting::MESSAGE_BYTES_MAX` bytes.
        """
        operation = t.OperationPostToNetting(
            netting=netting,
            member=member,
            round=round,
            message=message,
        )
        return self.add(operation, **options)

    def settle_netting(
        self,
        *,
        netting: t.NettingId,
        member: int,
        settlement: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Settles a round atomically for all members in the settlement. Signed by any member.

        Args:
            netting: The netting.
            member: Number of the submitting member.
            settlement: The settlement, with the consent and a proof of each member in it.
        """
        operation = t.OperationSettleNetting(
            netting=netting,
            member=member,
            settlement=settlement,
        )
        return self.add(operation, **options)

    def net_payments(
        self,
        *,
        token: TokenRef,
        schedules: List[t.ScheduleId],
        **options: Unpack[Options],
    ) -> R:
        """Settles as many of these queued payments as the payers' funds and netting limits allow, moving only each wallet's net amount. Every node computes the same subset (Bech and Soramäki 2001). Payments that are no longer queued are skipped. Anyone may submit this.

        Args:
            token: The token.
            schedules: 1 … `netting::NETTED_MAX` payments, in ascending order.
        """
        operation = t.OperationNetPayments(
            token=self.kanjo.token(token).id,
            schedules=tuple(schedules),
        )
        return self.add(operation, **options)

    def limit_netting(
        self,
        *,
        token: TokenRef,
        from_: t.WalletId | None = None,
        to: t.WalletId | None = None,
        max_amount: Amount | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Caps a wallet's net outflow through the netting of queued payments from now on. Signed by its owner.

        Args:
            token: The token.
            from_: Paying wallet. Default: the author's wallet.
            to: The counterparty of a bilateral limit; absent for a multilateral limit.
            max_amount: The limit; absent to lift it.
        """
        operation = t.OperationLimitNetting(
            token=self.kanjo.token(token).id,
            from_=self.wallet if from_ is None else from_,
            to=to,
            max_amount_minor=None if max_amount is None else self.kanjo.token(token).to_units(max_amount),
        )
        return self.add(operation, **options)

    def set_quota(
        self,
        *,
        user: t.UserId,
        resource: t.Resource,
        limit: int | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Sets one of a user's limits. Signed by an operator.

        Args:
            user: The user.
            resource: The resource.
            limit: The limit, at most `quota::QUOTA_MAX`; absent for the default of the genesis.
        """
        operation = t.OperationSetQuota(
            user=user,
            resource=resource,
            limit=limit,
        )
        return self.add(operation, **options)

    def suspend_user(
        self,
        *,
        user: t.UserId,
        reason: t.Reason,
        **options: Unpack[Options],
    ) -> R:
        """Suspends a user, who can then sign no transaction. Signed by an operator.

        Args:
            user: The user, who must be neither an operator nor a governor of the cluster.
            reason: The justification.
        """
        operation = t.OperationSuspendUser(
            user=user,
            reason=reason,
        )
        return self.add(operation, **options)

    def resume_user(
        self,
        *,
        user: t.UserId,
        reason: t.Reason,
        **options: Unpack[Options],
    ) -> R:
        """Ends the suspension of a user. Signed by an operator.

        Args:
            user: The user.
            reason: The justification.
        """
        operation = t.OperationResumeUser(
            user=user,
            reason=reason,
        )
        return self.add(operation, **options)

    def cancel_schedules(
        self,
        *,
        payer: t.UserId,
        **options: Unpack[Options],
    ) -> R:
        """Cancels the active and waiting schedules of one payer, at most `money::CANCELLED_SCHEDULES_MAX`. Signed by that user or an operator.

        Args:
            payer: The owner of the paying wallets.
        """
        operation = t.OperationCancelSchedules(
            payer=payer,
        )
        return self.add(operation, **options)

    def require_unchanged(
        self,
        *,
        relation: t.RelationId,
        height: int,
        rows: List[t.RowSelection],
        **options: Unpack[Options],
    ) -> R:
        """Fails the whole transaction if, above `height` and before this transaction, a table's record or one of the selected rows changed. A row is selected by its key or by its latest values.

        Args:
            relation: The table.
            height: The height at which the rows were read.
            rows: The rows. Anything but single keys or all rows needs the permission to read the table.
        """
        operation = t.OperationRequireUnchanged(
            relation=relation,
            height=height,
            rows=tuple(rows),
        )
        return self.add(operation, **options)

    def stage(
        self,
        *,
        step: t.StagingStep,
        **options: Unpack[Options],
    ) -> R:
        """A step of a change that is too large for one transaction. A transaction has at most one. Unless it publishes, the other operations can only be `parties` and conditions.

        Args:
            step: The step.
        """
        operation = t.OperationStage(
            step=step,
        )
        return self.add(operation, **options)

    def close_wallet(
        self,
        *,
        wallet: t.WalletId | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Closes a wallet that is empty in all tokens. Signed by its owner.

        Args:
            wallet: The wallet. Default: the author's wallet.
        """
        operation = t.OperationCloseWallet(
            wallet=self.wallet if wallet is None else wallet,
        )
        return self.add(operation, **options)

    def register_zone(
        self,
        *,
        name: str,
        peer: t.ChainId,
        trust: t.ClientTrust,
        slots: int | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Creates the light client of another zone, whose id follows from the two chain ids. Signed by as many governors as the genesis requires, or by an operator if there are no governors.

        Args:
            name: A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
            peer: Chain id of the other zone.
            trust: The point from which the client follows it.
            slots: Maximum number of packets in flight to it: 1 … 65,536, which is the default.
        """
        operation = t.OperationRegisterZone(
            name=name,
            peer=peer,
            trust=trust,
            slots=slots,
        )
        return self.add(operation, **options)

    def revive_zone(
        self,
        *,
        client: t.ClientId,
        trust: t.ClientTrust,
        **options: Unpack[Options],
    ) -> R:
        """Replaces what a client trusts, and makes it active if it is frozen or expired. Its packets are unaffected. Signed like `register_zone`.

        Args:
            client: The client.
            trust: The point from which it follows its peer from now on.
        """
        operation = t.OperationReviveZone(
            client=client,
            trust=trust,
        )
        return self.add(operation, **options)

    def relay_packets(
        self,
        *,
        client: t.ClientId,
        evidence: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Advances a client, and receives, acknowledges or times out the packets that the evidence decides. Anyone may submit this, as the first operation of a transaction.

        Args:
            client: The client of the zone that the evidence is from.
            evidence: An encoded `PacketEvidence`.
        """
        operation = t.OperationRelayPackets(
            client=client,
            evidence=evidence,
        )
        return self.add(operation, **options)

    def report_misbehaviour(
        self,
        *,
        client: t.ClientId,
        evidence: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Freezes a client whose peer has certified two headers of one height. Anyone may submit this, as the first operation of a transaction.

        Args:
            client: The client.
            evidence: An encoded `Misbehaviour`.
        """
        operation = t.OperationReportMisbehaviour(
            client=client,
            evidence=evidence,
        )
        return self.add(operation, **options)

    def deploy_contract(
        self,
        *,
        from_: t.WalletId | None = None,
        code: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Deploys a contract. Signed by the owner of the wallet.

        Args:
            from_: The wallet whose address is `msg.sender`. Default: the author's wallet.
            code: The creation code with its arguments.
        """
        operation = t.OperationContract(operation=t.ContractOperationDeploy(
            from_=self.wallet if from_ is None else from_,
            code=code,
        ))
        return self.add(operation, **options)

    def call_contract(
        self,
        *,
        from_: t.WalletId | None = None,
        to: t.Address,
        input: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Calls a contract. A revert fails the whole transaction. Signed by the owner of the wallet.

        Args:
            from_: The wallet whose address is `msg.sender`. Default: the author's wallet.
            to: The contract, or a token's facade.
            input: The call data.
        """
        operation = t.OperationContract(operation=t.ContractOperationCall(
            from_=self.wallet if from_ is None else from_,
            to=to,
            input=input,
        ))
        return self.add(operation, **options)

    def contract_register(
        self,
        *,
        address: t.Address,
        **options: Unpack[Options],
    ) -> R:
        """Creates the user and the wallet of an address, unless they exist. Anyone may do so for a contract, and those who may register users for any address.

        Args:
            address: The address of an Ethereum key or a contract.
        """
        operation = t.OperationContract(operation=t.ContractOperationRegister(
            address=address,
        ))
        return self.add(operation, **options)

    def bridge_register(
        self,
        *,
        name: str,
        chain_id: int,
        contract: t.Address,
        signers: t.BridgeSigners,
        **options: Unpack[Options],
    ) -> R:
        """Creates a bridge. Signed by as many governors as the genesis requires, or by an operator if there are no governors.

        Args:
            name: A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
            chain_id: The EIP-155 id of the foreign chain.
            contract: The bridge contract there.
            signers: The signers.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationRegister(
            name=name,
            chain_id=chain_id,
            contract=contract,
            signers=signers,
        ))
        return self.add(operation, **options)

    def bridge_set_signers(
        self,
        *,
        bridge: t.BridgeId,
        signers: t.BridgeSigners,
        **options: Unpack[Options],
    ) -> R:
        """Replaces the signers. Signed like `register`.

        Args:
            bridge: The bridge.
            signers: The new signers.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationSetSigners(
            bridge=bridge,
            signers=signers,
        ))
        return self.add(operation, **options)

    def bridge_allow(
        self,
        *,
        bridge: t.BridgeId,
        token: TokenRef,
        limits: t.BridgeLimits,
        **options: Unpack[Options],
    ) -> R:
        """Lets a token cross, or changes its limits. Signed by its issuer; for a guest token, like `register`.

        Args:
            bridge: The bridge.
            token: The token.
            limits: The limits.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationAllow(
            bridge=bridge,
            token=self.kanjo.token(token).id,
            limits=limits,
        ))
        return self.add(operation, **options)

    def bridge_list_guest(
        self,
        *,
        bridge: t.BridgeId,
        contract: t.Address,
        symbol: str,
        name: str,
        decimals: int,
        limits: t.BridgeLimits,
        policy: t.Policy,
        grants: List[t.Grant] = (),
        **options: Unpack[Options],
    ) -> R:
        """Creates the token that stands for a foreign ERC-20 or ERC-223 token. Only the bridge issues and redeems it. Signed like `register`.

        Args:
            bridge: The bridge.
            contract: The token's contract on the foreign chain.
            symbol: Short name that is unique in this ledger.
            name: Long name.
            decimals: Decimal places, which must be those of the original.
            limits: The limits.
            policy: The token's charter, which is permanent. It can have neither credit nor a supply cap.
            grants: The holders of roles other than issuer, in ascending order of role. Nobody holds a role that is not granted.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationListGuest(
            bridge=bridge,
            contract=contract,
            symbol=symbol,
            name=name,
            decimals=decimals,
            limits=limits,
            policy=policy,
            grants=tuple(grants),
        ))
        return self.add(operation, **options)

    def bridge_send(
        self,
        *,
        bridge: t.BridgeId,
        token: TokenRef,
        from_: t.WalletId | None = None,
        to: t.Address,
        amount: Amount,
        timeout_s: int = 21600,
        **options: Unpack[Options],
    ) -> R:
        """Moves money into the escrow and sends it to the foreign chain. Signed by the owner of the wallet.

        Args:
            bridge: The bridge.
            token: The token.
            from_: Paying wallet, which also gets any refund. Default: the author's wallet.
            to: The receiver on the foreign chain.
            amount: The amount.
            timeout_s: The transfer is refunded unless it arrives within this many seconds: 1 … 604,800.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationSend(
            bridge=bridge,
            token=self.kanjo.token(token).id,
            from_=self.wallet if from_ is None else from_,
            to=to,
            amount_minor=self.kanjo.token(token).to_units(amount),
            timeout_s=timeout_s,
        ))
        return self.add(operation, **options)

    def bridge_relay(
        self,
        *,
        bridge: t.BridgeId,
        batch: bytes,
        signatures: bytes,
        **options: Unpack[Options],
    ) -> R:
        """Records a final block of the foreign chain, and handles its packets and acknowledgements. Anyone may submit this, as the only operation of a transaction.

        Args:
            bridge: The bridge.
            batch: The ABI-encoded batch.
            signatures: The signers' attestations, concatenated.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationRelay(
            bridge=bridge,
            batch=batch,
            signatures=signatures,
        ))
        return self.add(operation, **options)

    def bridge_halt(
        self,
        *,
        bridge: t.BridgeId,
        **options: Unpack[Options],
    ) -> R:
        """Stops all transfers, as a fork of the foreign chain does. Signed like `register`.

        Args:
            bridge: The bridge.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationHalt(
            bridge=bridge,
        ))
        return self.add(operation, **options)

    def bridge_rewind(
        self,
        *,
        bridge: t.BridgeId,
        received: int,
        finished: int,
        **options: Unpack[Options],
    ) -> R:
        """Lowers the counters of a halted bridge to the history that both sides share, by at most 128 each. Later deposits count as erased, and later acknowledgements are awaited again. Signed like `register`.

        Args:
            bridge: The bridge.
            received: The number of inbound packets that stay received.
            finished: The number of outbound packets that stay finished.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationRewind(
            bridge=bridge,
            received=received,
            finished=finished,
        ))
        return self.add(operation, **options)

    def bridge_resume(
        self,
        *,
        bridge: t.BridgeId,
        head: t.ForeignBlock,
        **options: Unpack[Options],
    ) -> R:
        """Ends a halt. Signed like `register`.

        Args:
            bridge: The bridge.
            head: The final block of the foreign chain from which all later ones must descend.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationResume(
            bridge=bridge,
            head=head,
        ))
        return self.add(operation, **options)

    def bridge_cover(
        self,
        *,
        bridge: t.BridgeId,
        token: TokenRef,
        from_: t.WalletId | None = None,
        amount: Amount,
        **options: Unpack[Options],
    ) -> R:
        """Makes good a shortfall: pays into the escrow, or redeems a guest token. Signed by the owner of the wallet, who gets nothing in return.

        Args:
            bridge: The bridge.
            token: The token.
            from_: Paying wallet. Default: the author's wallet.
            amount: The amount, which is at most the shortfall.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationCover(
            bridge=bridge,
            token=self.kanjo.token(token).id,
            from_=self.wallet if from_ is None else from_,
            amount_minor=self.kanjo.token(token).to_units(amount),
        ))
        return self.add(operation, **options)

    def bridge_claim(
        self,
        *,
        bridge: t.BridgeId,
        sequence: int,
        **options: Unpack[Options],
    ) -> R:
        """Pays the unclaimed refund of an outbound transfer to its sender. Anyone may submit this.

        Args:
            bridge: The bridge.
            sequence: The number of the transfer.
        """
        operation = t.OperationBridge(operation=t.BridgeOperationClaim(
            bridge=bridge,
            sequence=sequence,
        ))
        return self.add(operation, **options)

    def revoke_authority(
        self,
        *,
        user: t.UserId,
        **options: Unpack[Options],
    ) -> R:
        """Ends all standing authority that a user has given so far: its schedules, allowances, table grants, and its consent to open bundles, proposals and holds. Sent together with `rotate_keys`, or after a recovery, if the old keys were compromised. The user signs.

        Args:
            user: The user.
        """
        operation = t.OperationRevokeAuthority(
            user=user,
        )
        return self.add(operation, **options)

    def wind_down_netting(
        self,
        *,
        netting: t.NettingId,
        **options: Unpack[Options],
    ) -> R:
        """Ends a netting's rounds and deposits for good, so that its accounts can be closed. Signed by the token's issuer.

        Args:
            netting: The netting.
        """
        operation = t.OperationWindDownNetting(
            netting=netting,
        )
        return self.add(operation, **options)

    def close_netting_account(
        self,
        *,
        netting: t.NettingId,
        member: int,
        amount_minor: t.Amount,
        blinding: t.Hash | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Pays a member's whole balance in a wound-down netting to its wallet, even a frozen one. Anyone may submit this with the blinding factor, or for the last open account. Otherwise the issuer must sign, after `netting::CLOSING_PERIOD_MS`.

        Args:
            netting: The netting.
            member: Number of the member.
            amount_minor: The member's balance, which can be zero. It is in smallest units.
            blinding: The blinding factor with which `amount` opens the commitment to the balance.
        """
        operation = t.OperationCloseNettingAccount(
            netting=netting,
            member=member,
            amount_minor=amount_minor,
            blinding=blinding,
        )
        return self.add(operation, **options)

    def extend_hold(
        self,
        *,
        hold: t.PendingId,
        expires_at: datetime,
        **options: Unpack[Options],
    ) -> R:
        """Postpones the expiry of an open hold and its whole chain. Signed by the owners of the paying wallets.

        Args:
            hold: The first payment of the chain.
            expires_at: The new last ledger time at which it can be captured.
        """
        operation = t.OperationExtendHold(
            pending=hold,
            expires_ms=milliseconds(expires_at),
        )
        return self.add(operation, **options)

    def request_payment(
        self,
        *,
        token: TokenRef,
        to: t.WalletId | None = None,
        amount: Amount,
        expires_at: datetime,
        reference: str = '',
        **options: Unpack[LabelOptions],
    ) -> R:
        """Creates a payment request, which anyone who knows its id can pay once. Signed by the owner of the receiving wallet.

        Args:
            token: The token.
            to: Receiving wallet. Default: the author's wallet.
            amount: The amount.
            expires_at: Last ledger time at which it can be paid.
            reference: The payment's reference, of at most 64 bytes. It is public and permanent.
        """
        operation = t.OperationRequestPayment(
            token=self.kanjo.token(token).id,
            to=self.wallet if to is None else to,
            amount_minor=self.kanjo.token(token).to_units(amount),
            expires_ms=milliseconds(expires_at),
            reference=reference,
        )
        return self.add(operation, **options)

    def cancel_request(
        self,
        *,
        request: t.PaymentRequestId,
        **options: Unpack[Options],
    ) -> R:
        """Cancels an open payment request. Signed by the owner of the receiving wallet.

        Args:
            request: The request.
        """
        operation = t.OperationCancelRequest(
            request=request,
        )
        return self.add(operation, **options)

    def open_books(
        self,
        *,
        token: TokenRef,
        time_zone: str,
        default_category: str,
        **options: Unpack[Options],
    ) -> R:
        """Opens the books of a token (`docs/concepts/books.md`). Signed by its accountant.

        Args:
            token: The token.
            time_zone: The IANA time zone that decides when a day ends, such as `Asia/Tokyo`. It is permanent.
            default_category: The category of the wallets that are not classified, such as `liabilities:customers`. It is permanent. It and its ancestors are created with the normal side credit.
        """
        operation = t.OperationOpenBooks(
            token=self.kanjo.token(token).id,
            time_zone=self.kanjo.time_zone_rule(time_zone),
            default_category=default_category,
        )
        return self.add(operation, **options)

    def define_category(
        self,
        *,
        token: TokenRef,
        category: str,
        normal_side: t.Side,
        **options: Unpack[Options],
    ) -> R:
        """Adds a category to a token's chart, for good. Signed by the accountant.

        Args:
            token: The token.
            category: 1 to 8 names joined by `:`, in at most 128 bytes. Its parent must exist.
            normal_side: The side on which its balances normally are. Debit needs a policy that permits credit.
        """
        operation = t.OperationDefineCategory(
            token=self.kanjo.token(token).id,
            category=category,
            normal_side=normal_side,
        )
        return self.add(operation, **options)

    def classify(
        self,
        *,
        token: TokenRef,
        wallet: t.WalletId,
        category: str,
        since: Day | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Puts a wallet into a category of the chart. Signed by the accountant. If the normal side is debit, the wallet can pay without having funds, so the token's approver must sign too.

        Args:
            token: The token.
            wallet: The wallet.
            category: The category.
            since: The first date on which it applies; today if absent. It must not be in a closed period. It replaces the categories that the wallet had from then on.
        """
        operation = t.OperationClassify(
            token=self.kanjo.token(token).id,
            wallet=wallet,
            category=category,
            since=None if since is None else str(since),
        )
        return self.add(operation, **options)

    def net_interbank(
        self,
        *,
        token: TokenRef,
        settlement_token: TokenRef,
        **options: Unpack[Options],
    ) -> R:
        """Runs a netting round among a bank and all that netting agreements in one token connect to it. Each pays its net amount, as far as it can. Signed by the owner of the bank's settlement wallet.

        Args:
            token: The bank's token.
            settlement_token: The settlement token.
        """
        operation = t.OperationNetInterbank(
            token=self.kanjo.token(token).id,
            settlement_token=self.kanjo.token(settlement_token).id,
        )
        return self.add(operation, **options)

    def confirm_settlement(
        self,
        *,
        token: TokenRef,
        other: TokenRef,
        settled: Amount,
        **options: Unpack[Options],
    ) -> R:
        """Confirms that another bank has settled elsewhere, such as in a confidential netting. Signed by the owner of the creditor's settlement wallet and, except in the mode `confidential`, by its issuer.

        Args:
            token: The creditor's token.
            other: The debtor's token.
            settled: The settled part of all that the creditor has ever received from the debtor. It is a running total, so a repeat cannot count twice.
        """
        operation = t.OperationConfirmSettlement(
            token=self.kanjo.token(token).id,
            other=self.kanjo.token(other).id,
            settled_minor=self.kanjo.token(token).to_units(settled),
        )
        return self.add(operation, **options)

    def prefund_interbank(
        self,
        *,
        token: TokenRef,
        other: TokenRef,
        amount: Amount,
        **options: Unpack[Options],
    ) -> R:
        """Sets how much of a bank's settlement wallet is on hold for another bank with which it nets. It may owe that much more than the other's limit, and a round draws on it if the bank does not pay. Signed by the owner of the wallet.

        Args:
            token: This bank's token.
            other: The other bank's token.
            amount: The new total, in the settlement token. It cannot be lowered below what the bank owes.
        """
        operation = t.OperationPrefundInterbank(
            token=self.kanjo.token(token).id,
            other=self.kanjo.token(other).id,
            amount_minor=self.kanjo.token(token).to_units(amount),
        )
        return self.add(operation, **options)

    def locate(
        self,
        *,
        wallet: t.WalletId,
        ledger: t.ClientId,
        **options: Unpack[Options],
    ) -> R:
        """Says on which other ledger a wallet is, so that later operations can pay it: transfers, splits, issuances, holds, schedules and payments of requests. It has no effect for a wallet of this ledger. If the other ledger does not have the wallet, the money comes back.

        Args:
            wallet: The wallet.
            ledger: This ledger's client of the other one.
        """
        operation = t.OperationLocate(
            wallet=wallet,
            ledger=ledger,
        )
        return self.add(operation, **options)

    def open_channel(
        self,
        *,
        token: TokenRef,
        ledger: t.ClientId,
        daily_limit: Amount,
        **options: Unpack[Options],
    ) -> R:
        """Opens a token's channel to another ledger, or sets its limit and ends its halt (`docs/guides/ledgers.md`). On the token's home ledger, the issuer signs. Elsewhere it is signed like `register_zone`.

        Args:
            token: The token.
            ledger: This ledger's client of the other one.
            daily_limit: The largest payment, and the most by which payments from the other ledger may exceed those to it in one UTC day. At most 2⁹⁰.
        """
        operation = t.OperationOpenChannel(
            token=self.kanjo.token(token).id,
            ledger=ledger,
            daily_limit_minor=self.kanjo.token(token).to_units(daily_limit),
        )
        return self.add(operation, **options)

    def join_token(
        self,
        *,
        ledger: t.ClientId,
        token: TokenRef,
        symbol: str,
        name: str,
        decimals: int,
        daily_limit: Amount,
        **options: Unpack[Options],
    ) -> R:
        """Adds another ledger's token to this one, with a channel to that ledger, its home. The token's policy and roles arrive on that channel. Signed like `register_zone`.

        Args:
            ledger: This ledger's client of the home ledger.
            token: The token's number there.
            symbol: Its symbol here.
            name: Its name here.
            decimals: Its decimal places, which must be those that it has there.
            daily_limit: The limit of the channel, as in `open_channel`.
        """
        operation = t.OperationJoinToken(
            ledger=ledger,
            token=self.kanjo.token(token).id,
            symbol=symbol,
            name=name,
            decimals=decimals,
            daily_limit_minor=self.kanjo.token(token).to_units(daily_limit),
        )
        return self.add(operation, **options)

    def share_user(
        self,
        *,
        token: TokenRef,
        user: t.UserId,
        **options: Unpack[Options],
    ) -> R:
        """Gives a user a copy on every ledger that has the token, as its officers have. The copy has the same id, and its keys follow those here. Signed like `register_zone`, on the token's home.

        Args:
            token: The token, which must have a channel.
            user: The user, such as that of a Wallets Manager. A token has at most 16.
        """
        operation = t.OperationShareUser(
            token=self.kanjo.token(token).id,
            user=user,
        )
        return self.add(operation, **options)
