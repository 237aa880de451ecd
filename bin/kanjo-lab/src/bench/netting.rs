//! `kanjo bench netting`: the cost of decentralised netting, compared with a central solver.
//!
//! ```text
//!  obligations ─▶ signed by both banks ─▶ central solver (Bech–Soramäki): the baseline
//!                                      ├▶ ring, masked ring
//!                                      └▶ round: tallies ─▶ proofs ─▶ settlement, verified
//!                                                  └─ some banks drop out ─▶ the rest recover
//! ```

use super::bar;
use crate::report::{Section, Table};
use clap::Args;
use kanjo_cli_devnet::demo::netting::Banks;
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{per_second, seconds};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::grouped;
use kanjo_netting::gridlock::{Limits, QueuedPayment, resolve};
use kanjo_netting::obligation::{Saving, positions};
use kanjo_netting::round::{Message, MessageError, Phase, Round, Timeouts};
use kanjo_netting::{Obligation, Party, ring};
use kanjo_types::codec;
use kanjo_types::invariant::narrow;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Largest obligation, in base units.
const AMOUNT_MAX: u64 = 1_000_000;
/// Nominal phase timeouts. Here a phase ends when all banks have responded, not by the clock.
const TIMES: Timeouts = Timeouts { gathering_ms: 1, proving_ms: 1 };

/// Options of `kanjo bench netting`.
#[derive(Debug, Args)]
pub struct NettingArgs {
    /// Number of banks; a comma-separated list runs several sizes.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [4, 32, 100],
        value_parser = clap::value_parser!(u16).range(2..=2_000))]
    banks: Vec<u16>,
    /// Number of obligations, one value for each value of --banks.
    #[arg(long, value_name = "N", value_delimiter = ',',
        default_values_t = [1_000, 40_000, 1_000_000],
        value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    obligations: Vec<u64>,
    /// Number of obligations to one bank that are signed as a batch.
    #[arg(long, value_name = "N", default_value_t = 10,
        value_parser = clap::value_parser!(u16).range(1..=10_000))]
    batch: u16,
    /// Number of banks that drop out of a second round after posting what they owe.
    #[arg(long, value_name = "N", default_value_t = 1)]
    dropouts: u16,
}

/// Results for one netting protocol.
struct ProtocolResult {
    name: &'static str,
    /// Number of sequential communication steps.
    steps: u64,
    /// Average bytes sent per bank.
    bytes_per_bank: u64,
    /// Time from the first message to the result, with all banks on this machine.
    time: Duration,
}

/// Results for one number of banks.
struct NettingResults {
    banks: u16,
    obligations: u64,
    saving: Saving,
    signed_per_second: u64,
    protocols: Vec<ProtocolResult>,
    /// Time for the remaining banks to settle after a dropout, excluding the timeout.
    recovery: Duration,
}

/// Runs `kanjo bench netting`.
pub fn run(ctx: &Context, args: &NettingArgs) -> CliResult {
    if args.banks.len() != args.obligations.len() {
        return Err(CliError::usage(
            "--banks and --obligations must have the same number of values, \
            such as 4,32 and 1000,40000",
        ));
    }
    let mut all = Vec::new();
    for (banks, obligations) in args.banks.iter().zip(&args.obligations) {
        let measured = measure(ctx, args, *banks, *obligations)?;
        if !ctx.json {
            measured.summary().print();
        }
        all.push(measured);
    }
    if ctx.json {
        print_json(
            &json!({ "netting": all.iter().map(NettingResults::to_json).collect::<Vec<_>>() }),
        );
    }
    Ok(())
}

/// Generates obligations with pseudo-random parties and amounts, identical in every run.
fn random_obligations(banks: u16, count: u64) -> Vec<Obligation> {
    let mut random = ChaCha8Rng::seed_from_u64(count);
    let mut below = |bound: u64| random.next_u64() % bound;
    let one = |_| {
        let payer = below(u64::from(banks));
        let payee = (payer + 1 + below(u64::from(banks) - 1)) % u64::from(banks);
        let party = |number| Party(u16::try_from(number).unwrap_or_default());
        Obligation::new(party(payer), party(payee), 1 + below(AMOUNT_MAX))
    };
    (0..count).map(one).collect()
}

fn measure(ctx: &Context, args: &NettingArgs, banks: u16, count: u64) -> CliResult<NettingResults> {
    let obligations = random_obligations(banks, count);
    let positions = positions(&obligations);
    // Fund each bank with exactly its net debit.
    let fund = |party| {
        let position = positions.get(&Party(party)).copied().unwrap_or(0);
        narrow::<u64, _>(-position.min(0), "obligations are few and small")
    };
    let funds: Vec<u64> = (0..banks).map(fund).collect();
    let mut protocols = vec![measure_central(&obligations, &funds)?];
    let in_order: Vec<(Party, i128)> = positions.into_iter().collect();
    for (name, mask) in [("ring", None), ("masked ring", Some(i128::MAX / 3))] {
        protocols.push(measure_ring(name, &in_order, mask)?);
    }
    let network = Banks::new(&funds)?;
    let signing = Instant::now();
    sign(ctx, &network, &obligations, usize::from(args.batch))?;
    let signed_per_second = per_second(count, signing.elapsed());
    protocols.push(measure_hidden_round(&network)?);
    let recovery = measure_dropout(&network, args.dropouts)?;
    let saving = Saving::of(&obligations);
    Ok(NettingResults { banks, obligations: count, saving, signed_per_second, protocols, recovery })
}

/// Measures the baseline: a central solver that sees all obligations.
fn measure_central(obligations: &[Obligation], funds: &[u64]) -> CliResult<ProtocolResult> {
    let queue: Vec<QueuedPayment<Party>> = obligations.iter().map(QueuedPayment::from).collect();
    let funds = (0..).map(Party).zip(funds.iter().map(|funds| u128::from(*funds))).collect();
    let limits = Limits { funds, ..Limits::default() };
    let start = Instant::now();
    let resolution = resolve(&queue, &limits);
    let time = start.elapsed();
    if !resolution.settles.iter().all(|settles| *settles) {
        return Err(CliError::new(
            "gridlock",
            "sufficiently funded banks could not settle all obligations",
        ));
    }
    let all: usize = obligations.iter().map(codec::length).sum();
    let bytes_per_bank = (all / limits.funds.len().max(1)) as u64;
    Ok(ProtocolResult { name: "central solver", steps: 1, bytes_per_bank, time })
}

fn measure_ring(
    name: &'static str,
    positions: &[(Party, i128)],
    mask: Option<i128>,
) -> CliResult<ProtocolResult> {
    let start = Instant::now();
    let sent = ring::run(1, positions, mask).map_err(|error| CliError::new("ring", error))?;
    let time = start.elapsed();
    let bytes_per_bank = sent.first().map_or(0, codec::length) as u64;
    Ok(ProtocolResult { name, steps: sent.len() as u64, bytes_per_bank, time })
}

/// Has every obligation signed by both payer and payee.
fn sign(ctx: &Context, network: &Banks, all: &[Obligation], together: usize) -> CliResult {
    let mut pairs: BTreeMap<(Party, Party), Vec<Obligation>> = BTreeMap::new();
    for one in all {
        pairs.entry((one.payer, one.payee)).or_default().push(one.clone());
    }
    let pairs: Vec<_> = pairs.into_iter().collect();
    let signed = bar(ctx, "Signed", all.len() as u64);
    on_all_cores(pairs.len(), |position| {
        let Some(((payer, payee), owed)) = pairs.get(position) else { return Ok(()) };
        for part in owed.chunks(together) {
            network.owe(*payer, *payee, part.to_vec())?;
            signed.inc(part.len() as u64);
        }
        Ok(())
    })?;
    signed.finish_and_clear();
    Ok(())
}

/// Runs one protocol step in which the first `participants` banks respond, in parallel on all
/// cores.
fn step(network: &Banks, round: &mut Round, participants: u16, sent: &mut u64) -> CliResult {
    let answers: Vec<Option<Message>> = on_all_cores(usize::from(participants), |position| {
        network.next_message(Party(u16::try_from(position).unwrap_or_default()), round)
    })?;
    for (party, message) in (0..).map(Party).zip(answers) {
        let Some(message) = message else { continue };
        *sent += codec::length(&message) as u64;
        match round.apply(party, message, 0) {
            // Another response in this step changed the bank's balance. It responds again in the
            // next step.
            Ok(()) | Err(MessageError::Outdated(_)) => {}
            Err(error) => return Err(CliError::new("round", error)),
        }
    }
    Ok(())
}

fn measure_hidden_round(network: &Banks) -> CliResult<ProtocolResult> {
    let banks = network.count();
    let start = Instant::now();
    let mut round = Round::open(network.books.clone(), 1, TIMES, 0);
    let mut sent = 0;
    let mut steps = 0;
    while round.phase() <= Phase::Proving {
        step(network, &mut round, banks, &mut sent)?;
        steps += 1;
    }
    let settlement = round.settlement().ok_or_else(|| CliError::new("round", "nothing settled"))?;
    let time = start.elapsed();
    // Verify as an outside observer would. This is not timed.
    network.books.settle(1, &settlement).map_err(|error| CliError::new("settlement", error))?;
    Ok(ProtocolResult {
        name: "hidden round",
        steps,
        bytes_per_bank: sent / u64::from(banks.max(1)),
        time,
    })
}

/// Runs a round in which the last `lost` banks drop out before sending proofs, and returns the
/// recovery time.
fn measure_dropout(network: &Banks, lost: u16) -> CliResult<Duration> {
    let banks = network.count();
    let mut sent = 0;
    let rest = banks.saturating_sub(lost).max(2);
    let mut round = Round::open(network.books.clone(), 1, TIMES, 0);
    step(network, &mut round, banks, &mut sent)?;
    step(network, &mut round, rest, &mut sent)?;
    let start = Instant::now();
    round.tick(round.deadline_ms());
    while round.phase() <= Phase::Proving {
        step(network, &mut round, rest, &mut sent)?;
    }
    Ok(start.elapsed())
}

impl NettingResults {
    fn summary(&self) -> Section {
        let permille = self.saving.efficiency().unwrap_or(0);
        let efficiency = format!(
            "{}.{} %: {} net instead of {} gross",
            permille / 10,
            permille % 10,
            grouped(self.saving.net),
            grouped(self.saving.gross)
        );
        let signed = grouped(self.signed_per_second);
        let recovery = seconds(self.recovery);
        let protocols = Table::new(&self.protocols)
            .text("protocol", |it| it.name)
            .count("steps", |it| it.steps)
            .count("bytes sent per bank", |it| it.bytes_per_bank)
            .number("µs", |it| grouped(it.time.as_micros()));
        Section::new(format!("{} banks, {} obligations", self.banks, grouped(self.obligations)))
            .fact("netting efficiency", efficiency)
            .fact("signed by both banks", format!("{signed} obligations per second"))
            .fact("after the dropout", format!("the remaining banks settled in {recovery} s"))
            .table(protocols)
    }

    fn to_json(&self) -> Value {
        let protocol = |protocol: &ProtocolResult| {
            json!({
                "protocol": protocol.name,
                "steps": protocol.steps,
                "bytes_per_bank": protocol.bytes_per_bank,
                "duration_us": u64::try_from(protocol.time.as_micros()).unwrap_or(u64::MAX),
            })
        };
        json!({
            "banks": self.banks,
            "obligations": self.obligations,
            "gross": self.saving.gross.to_string(),
            "net": self.saving.net.to_string(),
            "efficiency_permille": self.saving.efficiency(),
            "signed_per_second": self.signed_per_second,
            "protocols": self.protocols.iter().map(protocol).collect::<Vec<_>>(),
            "recovery_seconds": seconds(self.recovery),
        })
    }
}
