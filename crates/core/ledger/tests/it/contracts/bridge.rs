//! The ledger's side of a bridge, with batches that the test signs.

use super::ethereum::key;
use super::*;
use crate::common::effects;
use crate::language::NamedTransaction;
use kanjo_evm_abi::bridge::{
    Acknowledgement, Batch, Domain, FungibleTokenPacketData, Head, Packet,
};
use kanjo_types::ResultCode::{self as Code, *};
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::{
    BridgeHaltReason, BridgeLimits, BridgeOperation, BridgeRecord, BridgeSigners, REWIND_MAX,
    escrow_owner,
};
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Reason, Role,
};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Amount, BridgeId, ChainId, Hash, Policy, Record};

const CONTRACT: Address = Address([0xb1; 20]);
const GUEST: Address = Address([0x6e; 20]);
const USD: TokenId = TokenId(2);
const RETURNING: &str = "transfer/kanjo-0/JPY";
const LIMITS: BridgeLimits = BridgeLimits { daily: Amount(864), minimum: Amount(5) };

struct Bridged {
    state: ScenarioState,
    id: BridgeId,
    domain: Domain,
}

fn signers(seeds: [u8; 3]) -> BridgeSigners {
    let mut addresses = seeds.map(|seed| key(seed).address()).to_vec();
    addresses.sort_unstable();
    BridgeSigners { addresses, threshold: 2 }
}

fn register(name: &str) -> BridgeOperation {
    BridgeOperation::Register {
        name: name.into(),
        chain_id: 1,
        contract: CONTRACT,
        signers: signers([1, 2, 3]),
    }
}

fn packet(sequence: u64, denom: &str, receiver: impl ToString, amount: u128) -> Packet {
    let (denom, receiver, amount) = (denom.into(), receiver.to_string(), U256::from(amount));
    Packet::new(
        Inbound,
        sequence,
        u64::MAX,
        &FungibleTokenPacketData { denom, receiver, amount, ..Default::default() },
    )
}

fn deposits(packets: Vec<Packet>) -> Batch {
    Batch { packets, ..Batch::default() }
}

fn block(number: u64, branch: u8) -> Head {
    Head { number, hash: [branch; 32].into(), ..Head::default() }
}

fn list_guest(bridge: BridgeId, policy: Policy, grants: Vec<Grant>) -> BridgeOperation {
    let (symbol, name, policy) = ("USD".into(), "dollar".into(), Box::new(policy));
    let (contract, limits) = (GUEST, LIMITS);
    BridgeOperation::ListGuest {
        bridge,
        contract,
        symbol,
        name,
        decimals: 0,
        limits,
        policy,
        grants,
    }
}

impl Bridged {
    fn new(policy: &str) -> Self {
        let mut state = ledger(&[policy]);
        let (ledger, limits) = (state.chain_id(), LIMITS);
        let bridge = BridgeId::derive(ledger, "main");
        let holders = vec![state.user("bank")];
        let grant = |role| Grant { role, holders: holders.clone(), threshold: 1 };
        let charter = Policy { freezable: true, ..Policy::default() };
        let guest = list_guest(bridge, charter, [Role::Freezer, Role::Governor].map(grant).into());
        let allow = BridgeOperation::Allow { bridge, token: JPY, limits };
        for (operation, refusal) in
            [(register("main"), NotPermitted), (guest, NotPermitted), (allow, NotIssuer)]
        {
            assert_eq!(
                ["alice", "bank"].map(|by| state.run(by, operation.clone()).result),
                [refusal, Ok]
            );
        }
        Self { state, id: bridge, domain: Domain { ledger, chain_id: 1, contract: CONTRACT } }
    }

    fn sending(&mut self, token: TokenId, amount: u128) -> BridgeOperation {
        let (bridge, from, amount) = (self.id, self.state.wallet("alice"), Amount(amount));
        BridgeOperation::Send { bridge, token, from, to: Address([7; 20]), amount, timeout_s: 60 }
    }

    fn send(&mut self, token: TokenId, amount: u128) -> Entry {
        let operation = self.sending(token, amount);
        self.state.run("alice", operation)
    }

    fn attested(&self, batch: &Batch, by: (Domain, BridgeDirection, &[u8])) -> BridgeOperation {
        let (batch, mut keys) = (batch.encode(), Vec::from_iter(by.2.iter().copied().map(key)));
        keys.sort_by_key(|key| key.address());
        let signatures = keys.iter().flat_map(|key| key.sign(by.0.digest(by.1, &batch)).as_bytes());
        BridgeOperation::Relay { bridge: self.id, signatures: signatures.collect(), batch }
    }

    fn relay(&mut self, batch: &Batch) -> Entry {
        self.state.run("bob", self.attested(batch, (self.domain, Inbound, &[1, 3])))
    }

    fn row(&mut self, table: Table, key: RowKey) -> Option<Record> {
        self.state.chain().ledger.auxiliary(table).get(&key).map(|row| row.record.clone())
    }

    fn record(&mut self) -> BridgeRecord {
        let row = self.row(Table::Bridges, RowKey::item(self.id.0));
        let Some(Record::Bridge(bridge)) = row else { panic!("{row:?}") };
        *bridge
    }

    /// Returns a token's shortfall and its unclaimed refunds.
    fn debts(&mut self, token: TokenId) -> [u128; 2] {
        let row = self.row(Table::BridgeTokens, RowKey::bridge_token(self.id, token));
        let Some(Record::BridgeToken(token)) = row else { panic!("{row:?}") };
        [token.shortfall.0, token.unclaimed.0]
    }

    /// Returns a batch of the current epoch, with answers to the packets that were sent.
    fn batch(&mut self, acknowledged: &[(u64, Code)], packets: Vec<Packet>) -> Batch {
        let acknowledge = |&(sequence, result): &(u64, Code)| {
            let key = RowKey::bridge_transfer(self.id, Outbound, sequence);
            let hash = match self.row(Table::BridgeTransfers, key) {
                Some(Record::BridgeTransfer(sent)) => sent.packet_hash,
                _ => Hash::ZERO,
            };
            Acknowledgement::new(sequence, hash, result)
        };
        let acknowledgements = acknowledged.iter().map(acknowledge).collect();
        Batch { acknowledgements, epoch: self.record().epoch, ..deposits(packets) }
    }

    fn answer(&mut self, acknowledged: &[(u64, Code)]) {
        self.receive(acknowledged, Vec::new());
    }

    fn receive(&mut self, acknowledged: &[(u64, Code)], packets: Vec<Packet>) {
        let batch = self.batch(acknowledged, packets);
        assert_eq!(self.relay(&batch).result, Ok);
    }

    /// Halts, rewinds and resumes, each of which only the governors may do.
    fn rewind(&mut self, received: u64, finished: u64) {
        let (bridge, head) = (self.id, (&Head::default()).into());
        for operation in [
            BridgeOperation::Halt { bridge },
            BridgeOperation::Rewind { bridge, received, finished },
            BridgeOperation::Resume { bridge, head },
        ] {
            let results = ["alice", "bank"].map(|by| self.state.run(by, operation.clone()).result);
            assert_eq!(results, [NotPermitted, Ok]);
        }
    }

    fn cover(&mut self, by: &str, token: TokenId, amount: u128) -> Entry {
        let (bridge, from, amount) = (self.id, self.state.wallet("alice"), Amount(amount));
        self.state.run(by, BridgeOperation::Cover { bridge, token, from, amount })
    }

    fn claim(&mut self, sequence: u64) -> Code {
        self.state.run("bob", BridgeOperation::Claim { bridge: self.id, sequence }).result
    }

    fn assert_irreversible(&mut self, entry: &Entry) {
        let signed = kanjo_types::codec::from_bytes(&entry.raw).unwrap();
        self.state.named.insert("t".into(), NamedTransaction { signed, verified: None });
        self.state.line("| | bank | reverses t in JPY | not_reversible |");
    }

    fn escrow(&self) -> WalletId {
        let chain = self.domain.ledger;
        WalletId::derive(chain, escrow_owner(chain, 1, CONTRACT), 0)
    }

    /// Returns Alice's balance, the escrow and the supply.
    fn amounts(&mut self, token: TokenId) -> [u128; 3] {
        let (alice, escrow) = (self.state.wallet("alice"), self.state.held(self.escrow(), token));
        [self.state.held(alice, token).0, escrow.1, self.state.chain().ledger.circulating(token)]
    }
}

#[test]
fn sending_obeys_the_rules_and_a_refund_ignores_them() {
    let mut it = Bridged::new("policy: p = freezable, allow-list, fee 1 + 0 bp to bank");
    let theft = it.sending(JPY, 10);
    assert_eq!(it.state.run("bob", theft).result, NotWalletOwner);
    assert_eq!(
        [4, 800, 65, 64].map(|amount| it.send(JPY, amount).result),
        [BridgeLimit, Ok, BridgeLimit, Ok]
    );
    it.state.time_ms += 1_000_000;
    assert_eq!([11, 10].map(|amount| it.send(JPY, amount).result), [BridgeLimit, Ok]);
    it.state.time_ms += 1_000_000;
    it.state.line("| | bank | sets bob in JPY approved | ok |");
    it.state.line("| | alice | pays 122 JPY to bob | ok |");
    it.state.line("| | bank | freezes wallet alice in JPY | ok |");
    assert_eq!(it.send(JPY, 5).result, SourceFrozen);
    it.state.line("| | alice | closes alice | ok |");
    let answers = it.batch(&[(1, PacketTimedOut), (2, Ok), (3, ForeignRefusal)], Vec::new());
    assert_eq!(it.relay(&answers).result, Ok);
    assert_eq!(effects(&it.relay(&answers)), 0, "a replay changes nothing");
    assert_eq!(it.amounts(JPY), [810, 64, 1_000]);
}

#[test]
fn a_refund_restores_the_daily_limit() {
    let mut it = Bridged::new("policy: p = freezable");
    assert_eq!([800, 100].map(|amount| it.send(JPY, amount).result), [Ok, BridgeLimit]);
    it.answer(&[(1, ForeignRefusal)]);
    assert_eq!([800, 100].map(|amount| it.send(JPY, amount).result), [Ok, BridgeLimit]);
}

#[test]
fn the_governors_can_pause_an_issuers_token_but_not_resume_it() {
    let mut it = Bridged::new("policy: p = freezable");
    it.state.line("| | bank | creates token EUR for alice | ok |");
    for (name, daily, result) in
        [("alice", 9, Ok), ("bob", 0, NotIssuer), ("bank", 0, Ok), ("bank", 9, NotIssuer)]
    {
        let limits = BridgeLimits { daily: Amount(daily), ..LIMITS };
        let allow = BridgeOperation::Allow { bridge: it.id, token: TokenId(3), limits };
        assert_eq!(it.state.run(name, allow).result, result);
    }
}

#[test]
fn a_bad_packet_is_refused_and_blocks_nothing() {
    let mut it = Bridged::new("policy: p = freezable");
    let ([alice, bob], guest) =
        (["alice", "bob"].map(|name| it.state.wallet(name)), &GUEST.to_string());
    it.state.line("| | bank | freezes wallet bob in JPY | ok |");
    [100, 50].into_iter().for_each(|amount| drop(it.send(JPY, amount)));
    let huge = FungibleTokenPacketData {
        amount: U256::ONE << 128 | U256::ONE,
        ..packet(0, guest, alice, 1).inbound_data().unwrap()
    };
    let cases = [
        (packet(1, RETURNING, alice, 101), EscrowExceeded),
        (packet(2, RETURNING, bob, 1), WalletUnavailable),
        (packet(3, RETURNING, "alice", 1), UnknownTargetWallet),
        (packet(4, "JPY", alice, 1), NotBridged),
        (packet(5, "transfer/kanjo-0/USD", alice, 1), NotBridged),
        (packet(6, guest, alice, 865), BridgeLimit),
        (Packet::new(Inbound, 7, u64::MAX, &huge), InvalidPacket),
        (Packet { payloads: Vec::new(), ..packet(8, guest, alice, 1) }, InvalidPacket),
        (
            Packet { timeoutTimestamp: common::START_MS / 1_000, ..packet(9, guest, alice, 1) },
            PacketTimedOut,
        ),
        (packet(10, RETURNING, Address::of_wallet(alice), 100), Ok),
        (packet(11, guest, alice, 864), Ok),
    ];
    let (packets, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let all = it.batch(&[(1, Ok)], packets);
    let results = it.relay(&all).rows.into_iter().filter_map(|row| match row.record {
        Record::BridgeTransfer(transfer) if transfer.direction == Inbound => transfer.result,
        _ => None,
    });
    assert_eq!(results.collect::<Vec<_>>(), expected);
    assert_eq!(effects(&it.relay(&all)), 0);
    [60, 14].into_iter().for_each(|amount| drop(it.send(USD, amount)));
    it.answer(&[(2, ForeignRefusal), (3, Ok), (4, PacketTimedOut)]);
    assert_eq!([it.amounts(JPY), it.amounts(USD)], [[1_000, 0, 1_000], [804, 0, 804]]);
    it.state.line("| | bank | issues 1 USD to alice | not_issuer |");
    it.state.chain().compare();
}

#[test]
fn a_batch_needs_the_current_signers_its_own_domain_and_the_next_sequence() {
    let mut it = Bridged::new("policy: p = freezable");
    let (own, alice) = (it.domain, it.state.wallet("alice"));
    let mint = |sequence| deposits(vec![packet(sequence, &GUEST.to_string(), alice, 9)]);
    let forgeries: [(_, _, &[u8]); 8] = [
        (own, Inbound, &[]),
        (own, Inbound, &[1]),
        (own, Inbound, &[1, 1]),
        (own, Inbound, &[1, 4]),
        (own, Outbound, &[1, 2]),
        (Domain { chain_id: 2, ..own }, Inbound, &[1, 2]),
        (Domain { contract: GUEST, ..own }, Inbound, &[1, 2]),
        (Domain { ledger: ChainId::default(), ..own }, Inbound, &[1, 2]),
    ];
    for forgery in forgeries {
        assert_eq!(it.state.run("bob", it.attested(&mint(1), forgery)).result, BadAttestation);
    }
    assert_eq!(
        [mint(2), it.batch(&[(1, Ok)], Vec::new())].map(|gap| it.relay(&gap).result),
        [BridgeSequence; 2]
    );
    assert_eq!(it.relay(&mint(1)).result, Ok);
    assert_eq!(it.state.run("bank", register("second")).result, BridgeExists);
    let rotate = BridgeOperation::SetSigners { bridge: it.id, signers: signers([3, 4, 5]) };
    assert_eq!(
        ["alice", "bank"].map(|by| it.state.run(by, rotate.clone()).result),
        [NotPermitted, Ok]
    );
    assert_eq!(it.relay(&mint(2)).result, BadAttestation);
    let valid = it.attested(&mint(2), (own, Inbound, &[4, 5]));
    assert_eq!(it.state.run_all("bob", vec![valid.clone().into(); 2]), Err(Refusal::InvalidBridge));
    assert_eq!((it.state.run("bob", valid).result, it.amounts(USD)), (Ok, [18, 0, 18]));
}

#[test]
fn no_reversal_or_payment_reaches_the_escrow() {
    let mut it = Bridged::new("policy: p = reversal 60 s claim");
    let (sent, alice) = (it.send(JPY, 100), it.state.wallet("alice"));
    let back = it.batch(&[(1, Ok)], vec![packet(1, RETURNING, alice, 40)]);
    for entry in [sent, it.relay(&back)] {
        it.assert_irreversible(&entry);
    }
    let (from, to) = (it.state.wallet("alice"), it.escrow());
    let gift =
        Operation::Transfer { token: JPY, from, to, amount: Amount(1), reference: String::new() };
    assert_eq!(it.state.run("alice", gift.clone()).result, WalletClosed);
    for shield in
        [it.sending(JPY, 5), BridgeOperation::Allow { bridge: it.id, token: JPY, limits: LIMITS }]
    {
        let shielded = vec![gift.clone(), shield.into()];
        assert_eq!(it.state.run_all("alice", shielded), Err(Refusal::InvalidBridge));
    }
    assert_eq!(it.amounts(JPY), [940, 60, 1_000]);
}

#[test]
fn a_head_that_does_not_descend_from_the_last_halts_the_bridge_until_the_governors_resume() {
    let mut it = Bridged::new("policy: p = freezable");
    let (bridge, alice) = (it.id, it.state.wallet("alice"));
    let mint = |sequence, head, ancestor, epoch| Batch {
        head,
        ancestor,
        epoch,
        ..deposits(vec![packet(sequence, &GUEST.to_string(), alice, 9)])
    };
    let resume = BridgeOperation::Resume { bridge, head: (&block(9, 2)).into() };
    assert_eq!(it.state.run("bank", resume.clone()).result, BridgeNotHalted);
    let first = mint(1, block(5, 1), Head::default(), 0);
    for (batch, result) in [
        (&first, Ok),
        (&mint(2, block(7, 1), block(5, 1), 0), Ok),
        (&first, Ok),
        (&mint(3, block(9, 2), block(5, 1), 0), BridgeSequence),
        (&mint(3, block(6, 1), block(7, 1), 0), InvalidPacket),
        (&mint(3, block(9, 2), block(7, 2), 0), Ok),
        (&mint(3, block(9, 1), block(7, 1), 1), BridgeHalted),
    ] {
        assert_eq!(it.relay(batch).result, result, "{:?}", batch.head);
    }
    let rotate = BridgeOperation::SetSigners { bridge, signers: signers([1, 3, 4]) };
    assert_eq!(it.state.run("bank", rotate).result, Ok);
    assert_eq!(it.record().halt.map(|halt| halt.reason), Some(BridgeHaltReason::ForeignFork));
    assert_eq!((it.send(JPY, 5).result, it.amounts(USD)), (BridgeHalted, [18, 0, 18]));
    let forward = BridgeOperation::Rewind { bridge, received: 3, finished: 0 };
    assert_eq!(
        [forward, resume].map(|step| it.state.run("bank", step).result),
        [BridgeSequence, Ok]
    );
    // An attestation of the old branch can neither pay nor halt the bridge again.
    assert_eq!(it.relay(&mint(3, block(9, 1), block(7, 1), 0)).result, BridgeSequence);
    assert_eq!(it.relay(&mint(3, block(10, 2), block(9, 2), 2)).result, Ok);
    assert_eq!(it.amounts(USD), [27, 0, 27]);
}

#[test]
fn the_acknowledgement_of_another_packet_refunds_the_sender_and_halts_the_bridge() {
    let mut it = Bridged::new("policy: p = freezable");
    let alice = it.state.wallet("alice");
    it.send(JPY, 100);
    let acknowledgements = vec![Acknowledgement::new(1, Hash([1; 32]), Ok)];
    it.relay(&Batch {
        acknowledgements,
        ..deposits(vec![packet(1, &GUEST.to_string(), alice, 9)])
    });
    assert_eq!(it.record().halt.map(|halt| halt.reason), Some(BridgeHaltReason::WrongPacket));
    assert_eq!([it.amounts(JPY), it.amounts(USD)], [[1_000, 0, 1_000], [0, 0, 0]]);
}

#[test]
fn a_refund_from_an_escrow_that_a_fork_has_drained_waits_for_the_cover() {
    let mut it = Bridged::new("policy: p = reversal 60 s claim");
    let bob = it.state.wallet("bob");
    it.send(JPY, 100);
    it.receive(&[(1, Ok)], vec![packet(1, RETURNING, bob, 100)]);
    it.rewind(0, 0);
    it.answer(&[(1, PacketTimedOut)]);
    assert_eq!((it.claim(1), it.debts(JPY)), (EscrowExceeded, [100, 100]));
    let refused =
        [("bob", 100), ("alice", 101)].map(|(by, amount)| it.cover(by, JPY, amount).result);
    assert_eq!(refused, [NotWalletOwner, NothingOwed]);
    let cover = it.cover("alice", JPY, 100);
    it.assert_irreversible(&cover);
    assert_eq!([it.claim(1), it.claim(1)], [Ok, NothingOwed]);
    assert_eq!((it.amounts(JPY), it.debts(JPY)), ([900, 0, 1_000], [0, 0]));
}

#[test]
fn a_transfer_that_is_refunded_and_then_delivered_on_the_new_branch_is_a_shortfall() {
    let mut it = Bridged::new("policy: p = freezable");
    let alice = it.state.wallet("alice");
    it.receive(&[], vec![packet(1, &GUEST.to_string(), alice, 100)]);
    [60, 7].into_iter().for_each(|amount| drop(it.send(USD, amount)));
    it.answer(&[(1, ForeignRefusal), (2, ForeignRefusal)]);
    it.rewind(1, 0);
    it.answer(&[(1, Ok), (2, PacketTimedOut)]);
    assert_eq!((it.amounts(USD), it.debts(USD)), ([100, 0, 100], [60, 0]));
    assert_eq!(it.cover("alice", USD, 60).result, Ok);
    assert_eq!((it.amounts(USD), it.debts(USD)), ([40, 0, 40], [0, 0]));
}

#[test]
fn the_longest_rewind_fits_in_a_transaction() {
    let mut it = Bridged::new("policy: p = freezable");
    let (bridge, alice, guest) = (it.id, it.state.wallet("alice"), GUEST.to_string());
    for sequences in Vec::from_iter(1..=REWIND_MAX + 1).chunks(16) {
        it.receive(&[], sequences.iter().map(|it| packet(*it, &guest, alice, 5)).collect());
        sequences.iter().for_each(|_| drop(it.send(USD, 5)));
        it.answer(&Vec::from_iter(sequences.iter().map(|it| (*it, Ok))));
    }
    it.state.run("bank", BridgeOperation::Halt { bridge });
    let rewind = |to| BridgeOperation::Rewind { bridge, received: to, finished: to };
    assert_eq!([0, 1].map(|to| it.state.run("bank", rewind(to)).result), [BridgeSequence, Ok]);
    assert_eq!((it.amounts(USD), it.debts(USD)), ([0, 640, 640], [640, 0]));
}

#[test]
fn a_refund_above_the_balance_limit_waits_until_it_fits() {
    let mut it = Bridged::new("policy: p = classes 1000/-/-");
    it.send(JPY, 600);
    it.state.line("| | bank | issues 600 JPY to alice | ok |");
    it.answer(&[(1, PacketTimedOut)]);
    assert_eq!((it.claim(1), it.amounts(JPY)), (BalanceLimit, [1_000, 600, 1_600]));
    assert_eq!(it.debts(JPY), [0, 600]);
    it.state.line("| | alice | pays 600 JPY to bob | ok |");
    assert_eq!([it.claim(1), it.claim(1)], [Ok, NothingOwed]);
    assert_eq!((it.amounts(JPY), it.debts(JPY)), ([1_000, 0, 1_600], [0, 0]));
}

#[test]
fn a_guest_token_can_be_frozen_but_only_the_bridge_changes_its_supply() {
    let mut it = Bridged::new("policy: p = freezable");
    let (alice, guest) = (it.state.wallet("alice"), GUEST.to_string());
    it.receive(&[], vec![packet(1, &guest, alice, 100)]);
    for line in [
        "policy: capped = freezable, cap 100",
        "| | bank | makes bank issuer of USD | policy_forbids |",
        "| | bank | puts USD under capped | policy_forbids |",
        "| | bank | issues 1 USD to alice | not_issuer |",
        "| | bank | makes bob freezer of USD | ok |",
        "| | bob | freezes wallet alice in USD both | ok |",
        "| | alice | pays 1 USD to bob | source_frozen |",
    ] {
        it.state.line(line);
    }
    it.receive(&[], vec![packet(2, &guest, alice, 1)]);
    assert_eq!((it.send(USD, 5).result, it.amounts(USD)), (SourceFrozen, [100, 0, 100]));

    let second = BridgeOperation::Register {
        name: "second".into(),
        chain_id: 2,
        contract: CONTRACT,
        signers: signers([1, 2, 3]),
    };
    assert_eq!(it.state.run("bank", second).result, Ok);
    let issuer = Grant { role: Role::Issuer, holders: vec![it.state.user("bank")], threshold: 1 };
    for (charter, grants) in [
        (Policy::default(), vec![issuer]),
        (Policy { credit: true, ..Policy::default() }, Vec::new()),
        (Policy { supply_cap: Some(Amount(1)), ..Policy::default() }, Vec::new()),
    ] {
        let listing = list_guest(BridgeId::derive(it.domain.ledger, "second"), charter, grants);
        assert_eq!(it.state.run("bank", listing).result, PolicyForbids);
    }
}

#[test]
fn an_escrow_cannot_be_frozen_and_a_frozen_token_does_not_leave_it() {
    let mut it = Bridged::new("policy: p = freezable");
    let (alice, owner) = (it.state.wallet("alice"), escrow_owner(it.domain.ledger, 1, CONTRACT));
    for target in [FreezeTarget::Wallet(it.escrow()), FreezeTarget::User(owner)] {
        let direction = Direction::Both;
        let action = AdminAction::Freeze { token: JPY, target, direction, until_ms: None };
        let reason = Reason { code: "COURT_ORDER".into(), reference: String::new() };
        let request = Box::new(ActionRequest { action, reason, expires_ms: 0 });
        let freeze = Operation::Action { request, evidence: Vec::new() };
        assert_eq!(it.state.run("bank", freeze).result, EscrowWallet);
    }
    it.send(JPY, 100);
    it.state.line("| | bank | freezes all in JPY outgoing | ok |");
    it.receive(&[(1, Ok)], vec![packet(1, RETURNING, alice, 100)]);
    assert_eq!(it.amounts(JPY), [900, 100, 1_000]);
}
