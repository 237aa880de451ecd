//! Resource-exhaustion attacks with well-formed requests that are expensive for their size:
//! signature verification, key validation and large responses.

use super::fixture::{
    Fixture, LOOT_WALLET, MULTISIG_KEYS, MultisigUser, TOKEN, VALID_FOR, frame, transfer,
};
use super::http::{AttackRequest, get, hammer, submit};
use super::tally::{StopSignal, Tally};
use super::traffic::AttackFn;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::access::KeySignature;
use kanjo_types::transaction::KEYS_MAX;
use kanjo_types::{Hash, Operation, SignedTransaction, UserId};

/// Payments per request, each with sixteen signatures to verify.
const PAYMENTS: usize = 256;
/// Payments per request, each with one invalid signature.
const BAD_SIGNATURES: u64 = 60_000;

/// Sends payments with sixteen invalid signatures each, and thousands of keys from an unknown
/// author. This costs the attacker almost nothing, since it reuses one signature everywhere.
pub fn signatures(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let names = [
        "256 payments with 16 invalid P-256 signatures each",
        "256 payments with 16 invalid secp256k1 signatures each",
    ];
    let mut requests = Vec::new();
    for (sent, committee) in names.into_iter().zip(&scene.multisig_users) {
        requests.push(AttackRequest::new(
            sent,
            submit(&frame(&badly_signed_payment(scene, committee)).repeat(PAYMENTS)),
        ));
    }
    if let Some(committee) = scene.multisig_users.first() {
        let request = submit(&frame(&many_keys_transaction(scene, committee)));
        requests.push(AttackRequest::new("8,176 P-256 keys from an unknown author", request));
    }
    Ok(hammer(&scene.apis(), until, &requests)?.expect_no_success())
}

/// Prepares requests of 60,000 payments whose Ed25519 signatures are well formed but wrong. They
/// are sent to every node, on kept and on new connections.
pub fn bad_signatures(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let (mut forged, mut frames) = (scene.victim_payment(1_000), Vec::new());
    for _ in 0..scene.scaled(BAD_SIGNATURES) {
        forged.body.salt = scene.salt();
        frames.extend(frame(&forged));
    }
    let requests = [
        AttackRequest::new("a bad signature, on a kept connection", submit(&frames)),
        AttackRequest::on_new_connection("a bad signature, on a new connection", submit(&frames)),
    ];
    Ok(Box::new(move |until| {
        let mut tally = hammer(&scene.apis(), until, &requests)?.expect_no_success();
        let alerts = Client::new(&format!("http://{}", scene.leader()?))?.alerts()?;
        let is_raised = alerts.iter().any(|alert| alert.reason == "bad_signature");
        tally.require(is_raised, "the leader raised no alert");
        Ok(tally)
    }))
}

/// Returns a payment with the required number of signatures, all well formed but over another
/// message.
fn badly_signed_payment(scene: &Fixture, committee: &MultisigUser) -> SignedTransaction {
    let operation = transfer(scene.victim.wallet(0), scene.attacker.wallet(LOOT_WALLET), 1_000);
    let draft = TransactionBuilder::new(scene.chain, committee.user).operation(operation);
    let body = draft.valid_for(VALID_FOR).body_with_salt(scene.salt());
    let signature = committee.key.sign(&Hash([7; 32]));
    let signatures = (0..MULTISIG_KEYS).map(|key| KeySignature::new(key, signature));
    SignedTransaction { body, signatures: signatures.collect() }
}

/// Returns a transaction with the maximum number of keys. The node must validate each, whoever the
/// sender is.
fn many_keys_transaction(scene: &Fixture, committee: &MultisigUser) -> SignedTransaction {
    let users = (KEYS_MAX / usize::from(MULTISIG_KEYS)) as u64;
    let create = |number: u64| Operation::CreateUser { access: committee.access.clone(), number };
    let nobody = UserId([0x5a; 16]);
    let draft = TransactionBuilder::new(scene.chain, nobody).operations((1..=users).map(create));
    draft.valid_for(VALID_FOR).body_with_salt(scene.salt()).sign(&committee.key)
}

/// Requests the largest possible responses: 1,000 blocks, 1,000 versions of a balance, and a
/// completeness proof for whole tables.
pub fn large_queries(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (low, high) = ("00".repeat(32), "ff".repeat(32));
    let tables = ["users", "wallets", "wallet_states"];
    let ranges = tables.map(|table| format!("{table}.{low}.{high}")).join(",");
    let wallet = scene.receiver(0);
    let requests = [
        AttackRequest::new("1,000 blocks", get("/v1/blocks?limit=1000")),
        AttackRequest::new(
            "1,000 versions of a busy wallet",
            get(&format!("/v1/wallets/{wallet}/history?token={TOKEN}&limit=1000")),
        ),
        AttackRequest::new(
            "a proof of all users, wallets and balances",
            get(&format!("/v1/proofs/ranges?of={ranges}")),
        ),
    ];
    hammer(&scene.servers(), until, &requests)
}
