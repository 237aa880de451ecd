//! `kanjo netting demo`: one example, netted in a plain ring, a masked ring and a hidden round.

use kanjo_cli_devnet::demo::netting::Banks;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, grouped};
use kanjo_cli_kit::say;
use kanjo_netting::obligation::{Saving, example, positions};
use kanjo_netting::ring::{self, NettingTransaction};
use kanjo_netting::round::Timeouts;
use kanjo_netting::{Obligation, Party};
use serde_json::{Value, json};

/// Deposits of banks 1 to 4, enough to cover their net obligations.
const FUNDS: [u64; 4] = [0, 80, 0, 20];

fn number(party: Party) -> u32 {
    u32::from(party.0) + 1
}

/// Runs `kanjo netting demo`.
pub fn demo(ctx: &Context) -> CliResult {
    let payments = example();
    let nets: Vec<(Party, i128)> = positions(&payments).into_iter().collect();
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| CliError::new("random", error))?;
    let mask = i128::from_le_bytes(random);
    let run_ring = |mask| ring::run(1, &nets, mask).map_err(|error| CliError::new("ring", error));
    let (plain, masked) = (run_ring(None)?, run_ring(Some(mask))?);
    let after = run_hidden_round(&payments)?;
    if ctx.json {
        let amounts = |sent: &[NettingTransaction]| -> Vec<String> {
            sent.iter().map(|one| one.amount.to_string()).collect()
        };
        print_json(&json!({
            "payments": payments.iter().map(payment_json).collect::<Vec<_>>(),
            "positions": nets.iter().map(|(_, net)| net.to_string()).collect::<Vec<_>>(),
            "ring": amounts(&plain),
            "mask": mask.to_string(),
            "masked_ring": amounts(&masked),
            "before": FUNDS,
            "after": after.iter().map(i128::to_string).collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    let saving = Saving::of(&payments);
    say!("{}", bold("Eight payments between four banks. Each bank sees only its own."));
    print_positions(&payments, &nets);
    say!(
        "  Gross settlement would move {}; netting needs only {}.\n",
        grouped(saving.gross),
        grouped(saving.net)
    );
    say!("{}", bold("Ring: each bank subtracts its net position and forwards the result."));
    say!("  {}", render_ring(&plain, None));
    say!(
        "  {}\n",
        dim("− marks a claim. Bank 4 ends with 0, so the positions cancel. But bank 2 saw 40.")
    );
    say!("{}", bold("Masked ring: the first bank adds a random mask r, which returns to it."));
    say!("  {}", render_ring(&masked, Some(mask)));
    say!("  {}", dim(&format!("bank 2 gets {}", masked.first().map_or(0, |one| one.amount))));
    say!(
        "  {}\n",
        dim("That value reveals nothing. But banks 2 and 4 can collude to learn that bank 3 \
            gets 60.")
    );
    say!("{}", bold("Hidden round: commitments are summed, and each bank proves that it can pay."));
    let mut table = Table::new(&[
        ("bank", Align::Right),
        ("paid in", Align::Right),
        ("new balance", Align::Right),
    ])
    .indented(2);
    for ((party, before), after) in (0..).map(Party).zip(FUNDS).zip(&after) {
        table.row([number(party).to_string(), grouped(before), after.to_string()]);
    }
    table.print();
    say!("  {} settled atomically; each bank knows only its own row", green("✓"));
    Ok(())
}

fn payment_json(one: &Obligation) -> Value {
    json!({ "from": number(one.payer), "to": number(one.payee), "amount_minor": one.amount })
}

fn print_positions(payments: &[Obligation], nets: &[(Party, i128)]) {
    let mut table = Table::new(&[
        ("payment", Align::Right),
        ("bank 1", Align::Right),
        ("bank 2", Align::Right),
        ("bank 3", Align::Right),
        ("bank 4", Align::Right),
    ])
    .indented(2);
    let signed = |amount: i128| if amount > 0 { format!("+{amount}") } else { amount.to_string() };
    for one in payments {
        let amount = i128::from(one.amount);
        let cell = |party: &Party| match *party {
            party if party == one.payer => signed(-amount),
            party if party == one.payee => signed(amount),
            _ => String::new(),
        };
        let name = format!("{} → {}", number(one.payer), number(one.payee));
        table.row(std::iter::once(name).chain(nets.iter().map(|(party, _)| cell(party))));
    }
    let positions = nets.iter().map(|(_, net)| signed(*net));
    table.row(std::iter::once("position".to_owned()).chain(positions));
    table.print();
}

/// Renders the ring's messages as arrows. If there is a `mask`, it is removed from the amounts and
/// shown as `r`.
fn render_ring(sent: &[NettingTransaction], mask: Option<i128>) -> String {
    let mut out = String::new();
    for one in sent {
        let shown = match mask {
            None => one.amount.to_string(),
            Some(mask) => match one.amount.wrapping_add(mask) {
                0 => "−r".to_owned(),
                amount => format!("{amount}−r"),
            },
        };
        out.push_str(&format!("{} ──{}──▶ ", number(one.sender), shown.replace('-', "−")));
    }
    out + &sent.last().map_or(0, |last| number(last.receiver)).to_string()
}

/// Runs a hidden netting round over `payments` and returns each bank's resulting balance.
fn run_hidden_round(payments: &[Obligation]) -> CliResult<Vec<i128>> {
    let banks = Banks::new(&FUNDS)?;
    for one in payments {
        banks.owe(one.payer, one.payee, vec![one.clone()])?;
    }
    let settlement = banks.run_round(Timeouts { gathering_ms: 1, proving_ms: 1 }, |_, _| Ok(()))?;
    banks.books.settle(1, &settlement).map_err(|error| CliError::new("settlement", error))?;
    let after = (0..banks.count()).map(Party).map(|party| {
        let mut terminal = banks.terminal(party)?;
        terminal.settle(&settlement).map_err(|error| CliError::new("terminal", error))?;
        Ok(terminal.balance())
    });
    after.collect()
}
