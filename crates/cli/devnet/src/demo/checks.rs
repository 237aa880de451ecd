//! The demo's integrity checks: a balance proof, tamper detection and supply conservation.

use super::scenario::{DemoUser, Scenario, TOKENS};
use super::screen::Screen;
use crate::load::{Outcome, on_all_cores};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::group_digits;
use kanjo_client::{Client, Page};
use kanjo_proof::statement::Fact;
use kanjo_proof::{Proof, ProofFile};
use kanjo_types::record::{Record, WalletStateRecord};
use kanjo_types::{Amount, Genesis, TokenId, WalletId};
use std::path::Path;

/// Results of the integrity checks.
pub struct IntegrityChecks {
    /// A balance proof verified against the genesis file and contained the expected balance.
    pub proof_ok: bool,
    /// The same proof with a modified record was rejected.
    pub tamper_detected: bool,
    /// All balances match the expected ones and sum to issued minus redeemed.
    pub supply_ok: bool,
}

/// Number of history entries to display.
const HISTORY_SHOWN: usize = 5;

/// Runs all checks and displays their results.
pub fn run(
    screen: &Screen,
    client: &Client,
    scenario: &Scenario,
    outcome: &Outcome,
    genesis_file: &Path,
) -> CliResult<IntegrityChecks> {
    let person = first_user(scenario)?;
    let token = client.token(TokenId(1))?;
    // The proof checks below use only the genesis file and this text.
    let text = client.proof_of_state(person.wallet, token.id, None)?;
    let genesis = read_genesis(genesis_file)?;
    let expected = scenario.expected.first().and_then(|held| held.first()).copied();
    let expected = expected.filter(|_| outcome.failed == 0).map(Amount);
    screen.heading("Independent verification");
    let proof_ok = check_proof(screen, &text, &genesis, person.wallet, expected)?;
    let tamper_detected = check_tampered(screen, &text, &genesis)?;
    let supply_ok = check_supply(screen, client, scenario, outcome)?;
    Ok(IntegrityChecks { proof_ok, tamper_detected, supply_ok })
}

fn first_user(scenario: &Scenario) -> CliResult<&DemoUser> {
    scenario.people.first().ok_or_else(|| CliError::new("demo", "no users"))
}

/// Displays the first user's balance history.
pub fn history(screen: &Screen, client: &Client, scenario: &Scenario) -> CliResult {
    let person = first_user(scenario)?;
    let token = client.token(TokenId(1))?;
    let page = Page { before: None, limit: Some(HISTORY_SHOWN + 1) };
    let history = client.history(person.wallet, token.id, page)?;
    screen.history(person.wallet, &token, &history, HISTORY_SHOWN);
    Ok(())
}

fn read_proof(text: &str) -> CliResult<ProofFile> {
    ProofFile::from_json(text).map_err(|error| CliError::new("bad_proof", error))
}

fn check_proof(
    screen: &Screen,
    text: &str,
    genesis: &Genesis,
    wallet: WalletId,
    expected: Option<Amount>,
) -> CliResult<bool> {
    let statement = match read_proof(text)?.check(genesis) {
        Ok(statement) => statement,
        Err(error) => {
            screen.check(
                false,
                "The balance proof did not verify against the genesis file",
                &[error.to_string()],
            );
            return Ok(false);
        }
    };
    let state = match &statement.fact {
        Fact::State { record: Record::WalletState(state) } => Some(state),
        Fact::Version { record: Record::WalletState(state), .. } => Some(state),
        _ => None,
    };
    let is_expected = |state: &WalletStateRecord| {
        state.wallet == wallet && expected.is_none_or(|expected| expected == state.balance)
    };
    let passed = state.is_some_and(is_expected);
    let balance = state.map_or_else(String::new, |state| {
        let decimals = TOKENS.first().map_or(0, |token| token.decimals);
        group_digits(&state.balance.to_decimal(decimals))
    });
    let height = kanjo_cli_kit::output::text::grouped(statement.at.height);
    screen.check(
        passed,
        &format!("This balance is proven from the genesis file alone: {balance} VSM"),
        &[
            format!("at height {height}, signed by {}", statement.at.signers.signed_by.join(", ")),
            format!("the proof is {} bytes; verifying it needs no node and no network", text.len()),
        ],
    );
    Ok(passed)
}

/// Modifies the balance inside the proof, serialises and parses it again, and checks that
/// verification fails.
fn check_tampered(screen: &Screen, text: &str, genesis: &Genesis) -> CliResult<bool> {
    let mut file = read_proof(text)?;
    let state = match &mut file.proof {
        Proof::State(proof) => &mut proof.row.record,
        Proof::Version(proof) => &mut proof.record,
        _ => {
            return Err(CliError::new("bad_proof", "the node's proof is not a wallet state proof"));
        }
    };
    let Record::WalletState(state) = state else {
        return Err(CliError::new("bad_proof", "the node's proof is not a wallet state proof"));
    };
    let million = Amount(1_000_000_000_000);
    state.balance = state.balance.checked_add(million).unwrap_or(Amount::ZERO);
    let changed = file.to_json().map_err(|error| CliError::new("bad_proof", error))?;
    let answer = read_proof(&changed)?.check(genesis);
    let detected = answer.is_err();
    let why = answer.err().map_or_else(|| "it was accepted".to_owned(), |error| error.to_string());
    screen.check(
        detected,
        "The same proof with the balance raised by 1,000,000 VSM is rejected",
        &[super::screen::clipped(&why)],
    );
    Ok(detected)
}

fn check_supply(
    screen: &Screen,
    client: &Client,
    scenario: &Scenario,
    outcome: &Outcome,
) -> CliResult<bool> {
    let count = scenario.people.len() + 1;
    let held = on_all_cores(count, |position| {
        let wallet = scenario.people.get(position).map_or(scenario.operator_wallet, |p| p.wallet);
        let view = client.wallet(wallet)?;
        let of = |token: TokenId| {
            let found = view.balances.iter().find(|held| held.token == token);
            found.map_or(0, |held| held.balance.gain())
        };
        Ok(TOKENS.map(|token| of(token.id)))
    })?;
    let as_expected = outcome.failed > 0
        || scenario.expected.iter().zip(&held).all(|(expected, held)| expected == held);
    let mut passed = as_expected;
    let mut lines = Vec::new();
    for (position, demo_token) in TOKENS.iter().enumerate() {
        let token = client.token(demo_token.id)?;
        let mut balances = held.iter().filter_map(|held| held.get(position));
        let sum = balances.try_fold(0u128, |sum, balance| sum.checked_add(*balance));
        let supply = token.issued.checked_sub(token.redeemed);
        let equal = sum.map(Amount) == supply && supply == Some(token.supply);
        passed &= equal;
        let shown = |amount: Amount| group_digits(&amount.to_decimal(token.decimals));
        lines.push(format!(
            "{}: {} issued − {} redeemed {} {} in {} wallets",
            token.symbol,
            shown(token.issued),
            shown(token.redeemed),
            if equal { "=" } else { "≠" },
            sum.map_or_else(|| "(overflow)".to_owned(), |sum| shown(Amount(sum))),
            kanjo_cli_kit::output::text::grouped(count as u64)
        ));
    }
    if !as_expected {
        lines.push("some balances differ from the expected result of the payments".to_owned());
    }
    screen.check(passed, "All balances add up", &lines);
    Ok(passed)
}
