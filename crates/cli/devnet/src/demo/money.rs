//! The demo of token policies: a freeze, a reversal with its proof, and a payment-versus-payment
//! swap signed by both parties.

use super::scenario::{DemoUser, Scenario, TOKENS, require_success};
use super::screen::{Screen, clipped};
use kanjo_api::SubmitOutcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{group_digits, short};
use kanjo_client::{Client, Cosigning, Signer, TransactionBuilder, now_ms};
use kanjo_proof::ProofFile;
use kanjo_proof::statement::Fact;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Reason, ReversalEvidence,
};
use kanjo_types::outcome::ResultCode;
use kanjo_types::signature::SecretKey;
use kanjo_types::{Access, ActionId, Amount, Operation, TokenId, TransactionId, UserId};
use std::path::Path;

/// Results of the freeze, reversal and bundle demonstrations.
#[derive(Debug, Default)]
pub struct PolicyChecks {
    /// A frozen wallet's payment failed with `source_frozen`.
    pub freeze_ok: bool,
    /// A reversal returned the funds, and its proof verified against the genesis file.
    pub reversal_ok: bool,
    /// Two payments in different tokens, signed by both payers, executed atomically.
    pub bundle_ok: bool,
}

const VSM: usize = 0;
const JPY: usize = 1;
/// Amount of each JPY payment, small enough for any user's balance.
const JPY_AMOUNT: u128 = 25_000;
/// Reason code of the reversal.
const COURT_ORDER: &str = "COURT_ORDER";
/// The bundle's VSM amount in millionths (0.05 VSM), small enough for any user's remaining balance.
const VSM_AMOUNT: u128 = 50_000;

/// Runs the three demonstrations between the first two users.
pub fn run(
    screen: &Screen,
    client: &Client,
    scenario: &mut Scenario,
    genesis_file: &Path,
) -> CliResult<PolicyChecks> {
    screen.heading("Token policies: JPY permits freezes and reversals, VSM does not");
    Ok(PolicyChecks {
        freeze_ok: freeze(screen, client, scenario)?,
        reversal_ok: reversal(screen, client, scenario, genesis_file)?,
        bundle_ok: bundle(screen, client, scenario)?,
    })
}

fn person(scenario: &Scenario, position: usize) -> CliResult<&DemoUser> {
    scenario.people.get(position).ok_or_else(|| CliError::new("demo", "fewer than two users"))
}

fn submit(
    client: &Client,
    scenario: &Scenario,
    author: UserId,
    key: &SecretKey,
    operation: Operation,
) -> CliResult<SubmitOutcome> {
    let draft = TransactionBuilder::new(scenario.chain, author).operation(operation);
    Ok(client.submit(&draft.sign(key)?)?)
}

/// Pays `JPY_AMOUNT` between the users at indexes `from` and `to`.
fn pay(client: &Client, scenario: &Scenario, from: usize, to: usize) -> CliResult<SubmitOutcome> {
    let (from, to) = (person(scenario, from)?, person(scenario, to)?);
    let transfer = transfer(JPY, from, to, JPY_AMOUNT)?;
    submit(client, scenario, from.user, &from.key, transfer)
}

fn token(position: usize) -> CliResult<TokenId> {
    TOKENS.get(position).map(|token| token.id).ok_or_else(|| CliError::new("demo", "no such token"))
}

fn transfer(token: usize, from: &DemoUser, to: &DemoUser, amount: u128) -> CliResult<Operation> {
    Ok(Operation::Transfer {
        token: self::token(token)?,
        from: from.wallet,
        to: to.wallet,
        amount: Amount(amount),
        reference: String::new(),
    })
}

/// Executes an administrative action as the operator, who holds every role.
fn order(
    client: &Client,
    scenario: &Scenario,
    action: AdminAction,
    code: &str,
    evidence: Vec<ReversalEvidence>,
) -> CliResult<ActionId> {
    let reason = Reason { code: code.to_owned(), reference: "case 7".to_owned() };
    let order = ActionRequest { action, reason, expires_ms: now_ms() + 3_600_000 };
    let operation = Operation::Action { request: Box::new(order), evidence };
    require_success(submit(client, scenario, scenario.operator_id, &scenario.operator, operation)?)
        .map(|id| ActionId::derive(id, 0, 0))
}

fn freeze(screen: &Screen, client: &Client, scenario: &Scenario) -> CliResult<bool> {
    let token = token(JPY)?;
    let target = FreezeTarget::Wallet(person(scenario, 0)?.wallet);
    let action = AdminAction::Freeze { token, target, direction: Direction::Both, until_ms: None };
    let freeze = order(client, scenario, action, "FRAUD", Vec::new())?;
    let outcome = pay(client, scenario, 0, 1)?;
    let result = match outcome {
        SubmitOutcome::Recorded { result, .. } => result,
        SubmitOutcome::Refused { refusal, .. } => {
            return Err(CliError::new(refusal.code(), refusal));
        }
    };
    order(
        client,
        scenario,
        AdminAction::Unfreeze { token, target, freeze },
        "CLEARED",
        Vec::new(),
    )?;
    let passed = result == ResultCode::SourceFrozen;
    let text = format!("A frozen wallet's payment is refused: {}", result.code());
    screen.check(
        passed,
        &text,
        &["the freeze and the unfreeze are both recorded with a reason".to_owned()],
    );
    Ok(passed)
}

fn balance_of(
    client: &Client,
    scenario: &Scenario,
    position: usize,
    token: usize,
) -> CliResult<u128> {
    let token = self::token(token)?;
    let view = client.wallet(person(scenario, position)?.wallet)?;
    Ok(view.balances.iter().find(|one| one.token == token).map_or(0, |one| one.balance.gain()))
}

fn reversal(
    screen: &Screen,
    client: &Client,
    scenario: &Scenario,
    genesis_file: &Path,
) -> CliResult<bool> {
    let before = (balance_of(client, scenario, 0, JPY)?, balance_of(client, scenario, 1, JPY)?);
    let paid = require_success(pay(client, scenario, 0, 1)?)?;
    let token = token(JPY)?;
    let payment = kanjo_types::PaymentId { transaction: paid, posting: 0 };
    let action = AdminAction::reversal(token, vec![payment.into()]);
    let evidence = client.evidence_for(&action)?;
    order(client, scenario, action, COURT_ORDER, evidence)?;
    let after = (balance_of(client, scenario, 0, JPY)?, balance_of(client, scenario, 1, JPY)?);
    let proof = client.proof_of_reversal(paid, token)?;
    let proven = proves_reversal(&proof, paid, token, genesis_file)?;
    let passed = before == after && proven.is_ok();
    let amount = group_digits(&JPY_AMOUNT.to_string());
    let text = format!("A payment of {amount} JPY is reversed, and its proof verifies");
    let detail = match proven {
        Ok(()) if passed => {
            format!(
                "transaction {}, reversal and action, verified against the genesis file",
                short(&paid)
            )
        }
        Ok(()) => "the balances were not restored".to_owned(),
        Err(reason) => reason.to_string(),
    };
    screen.check(passed, &text, &[clipped(&detail)]);
    Ok(passed)
}

/// The reason why a proof does not show the expected reversal.
#[derive(Debug, thiserror::Error)]
enum NotProven {
    #[error(transparent)]
    Invalid(#[from] kanjo_proof::ProofError),
    #[error("the proof is for a different statement")]
    DifferentStatement,
}

/// Verifies against the genesis file that the proof shows the reversal of `original`. The inner
/// error says why it does not.
fn proves_reversal(
    text: &str,
    original: TransactionId,
    token: TokenId,
    genesis_file: &Path,
) -> CliResult<Result<(), NotProven>> {
    let genesis = read_genesis(genesis_file)?;
    let file = ProofFile::from_json(text).map_err(|error| CliError::new("bad_proof", error))?;
    let statement = match file.check(&genesis) {
        Ok(statement) => statement,
        Err(error) => return Ok(Err(error.into())),
    };
    let is_match = match &statement.fact {
        Fact::Reversal { receipt, reversal, action, .. } => {
            receipt.id == original
                && (reversal.token, reversal.action) == (token, action.id)
                && action.reason.code == COURT_ORDER
        }
        _ => false,
    };
    Ok(if is_match { Ok(()) } else { Err(NotProven::DifferentStatement) })
}

fn bundle(screen: &Screen, client: &Client, scenario: &mut Scenario) -> CliResult<bool> {
    let (a, b) = (person(scenario, 0)?, person(scenario, 1)?);
    let body = TransactionBuilder::new(scenario.chain, a.user)
        .operation(Operation::Parties { users: vec![b.user] })
        .operation(transfer(JPY, a, b, JPY_AMOUNT)?)
        .operation(transfer(VSM, b, a, VSM_AMOUNT)?)
        .body()?;
    let signer =
        |one: &DemoUser| Signer { user: one.user, access: Access::Single(one.key.public()) };
    let mut file = Cosigning::with_signers(body, vec![signer(a), signer(b)])?;
    file.sign(&a.key)?;
    let one_is_not_enough = file.clone().finish().is_err();
    file.sign(&b.key)?;
    let before = (balance_of(client, scenario, 0, VSM)?, balance_of(client, scenario, 1, JPY)?);
    require_success(client.submit(&file.finish()?)?)?;
    let after = (balance_of(client, scenario, 0, VSM)?, balance_of(client, scenario, 1, JPY)?);
    let passed = one_is_not_enough && (before.0 + VSM_AMOUNT, before.1 + JPY_AMOUNT) == after;
    let decimals = TOKENS.get(VSM).map_or(0, |token| token.decimals);
    let text = format!(
        "{} JPY against {} VSM: an atomic swap",
        group_digits(&JPY_AMOUNT.to_string()),
        Amount(VSM_AMOUNT).to_decimal(decimals)
    );
    screen.check(passed, &text, &["one transaction that both payers signed".to_owned()]);
    scenario.expect_transfer(0, 1, JPY, JPY_AMOUNT)?;
    scenario.expect_transfer(1, 0, VSM, VSM_AMOUNT)?;
    Ok(passed)
}
