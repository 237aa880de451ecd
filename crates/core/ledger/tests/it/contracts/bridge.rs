//! The ledger's side of a bridge, with batches that the test signs.

use super::ethereum::key;
use super::*;
use crate::language::NamedTransaction;
use kanjo_evm::bridge::{Acknowledgement, Batch, Domain, FungibleTokenPacketData, Head, Packet};
use kanjo_types::ResultCode::{self as Code, *};
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners, escrow_owner};
use kanjo_types::{Amount, BridgeId, ChainId, Record};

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

fn batch(acknowledged: &[(u64, Code)], packets: Vec<Packet>) -> Batch {
    let acknowledgements = acknowledged.iter().map(|it| Acknowledgement::new(it.0, it.1)).collect();
    Batch { packets, acknowledgements, head: Head::default() }
}

impl Bridged {
    fn new(policy: &str) -> Self {
        let mut state = ledger(&[policy]);
        let (ledger, limits) = (state.chain_id(), LIMITS);
        let (bridge, symbol, name) =
            (BridgeId::derive(ledger, "main"), "USD".into(), "dollar".into());
        let guest = BridgeOperation::ListGuest {
            bridge,
            contract: GUEST,
            symbol,
            name,
            decimals: 0,
            limits,
        };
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
    let answers = batch(&[(1, PacketTimedOut), (2, Ok), (3, ForeignRefusal)], Vec::new());
    assert_eq!(it.relay(&answers).result, Ok);
    assert!(it.relay(&answers).rows.is_empty(), "a replay changes nothing");
    assert_eq!(it.amounts(JPY), [810, 64, 1_000]);
}

#[test]
fn a_refund_restores_the_daily_limit() {
    let mut it = Bridged::new("policy: p = freezable");
    assert_eq!([800, 100].map(|amount| it.send(JPY, amount).result), [Ok, BridgeLimit]);
    it.relay(&batch(&[(1, ForeignRefusal)], Vec::new()));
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
        (packet(2, RETURNING, bob, 1), TargetFrozen),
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
    let all = batch(&[(1, Ok)], packets);
    let results = it.relay(&all).rows.into_iter().filter_map(|row| match row.record {
        Record::BridgeTransfer(transfer) if transfer.direction == Inbound => transfer.result,
        _ => None,
    });
    assert_eq!(results.collect::<Vec<_>>(), expected);
    assert!(it.relay(&all).rows.is_empty());
    [60, 14].into_iter().for_each(|amount| drop(it.send(USD, amount)));
    it.relay(&batch(&[(2, ForeignRefusal), (3, Ok), (4, PacketTimedOut)], Vec::new()));
    assert_eq!([it.amounts(JPY), it.amounts(USD)], [[1_000, 0, 1_000], [804, 0, 804]]);
    it.state.line("| | bank | issues 1 USD to alice | not_issuer |");
    it.state.chain().compare();
}

#[test]
fn a_batch_needs_the_current_signers_its_own_domain_and_the_next_sequence() {
    let mut it = Bridged::new("policy: p = freezable");
    let (own, alice) = (it.domain, it.state.wallet("alice"));
    let mint = |sequence| batch(&[], vec![packet(sequence, &GUEST.to_string(), alice, 9)]);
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
        [mint(2), batch(&[(1, Ok)], Vec::new())].map(|gap| it.relay(&gap).result),
        [BridgeSequence; 2]
    );
    assert_eq!(it.relay(&mint(1)).result, Ok);
    let rival = Head { hash: [1; 32].into(), ..Head::default() };
    assert_eq!(it.relay(&Batch { head: rival, ..mint(2) }).result, ForeignFork);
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
    let back = batch(&[(1, Ok)], vec![packet(1, RETURNING, it.state.wallet("alice"), 40)]);
    for entry in [it.send(JPY, 100), it.relay(&back)] {
        let signed = kanjo_types::codec::from_bytes(&entry.raw).unwrap();
        it.state.named.insert("t".into(), NamedTransaction { signed, verified: None });
        it.state.line("| | bank | reverses t in JPY | not_reversible |");
    }
    let (from, to) = (it.state.wallet("alice"), it.escrow());
    let gift =
        Operation::Transfer { token: JPY, from, to, amount: Amount(1), reference: String::new() };
    assert_eq!(it.state.run("alice", gift.clone()).result, WalletClosed);
    let shielded = vec![gift, it.sending(JPY, 5).into()];
    assert_eq!(it.state.run_all("alice", shielded), Err(Refusal::InvalidBridge));
    assert_eq!(it.amounts(JPY), [940, 60, 1_000]);
}
