//! `kanjo bridge demo`: every flow of a bridge against a real anvil. Each line that it prints is a
//! comparison of balances or errors from both chains.

use super::testbed::{FUNDS, HOUR_S, JPY, LIMITS, Testbed, new_ethereum_key, two_of};
use clap::Args;
use kanjo_bridge::{Adapter as _, BridgeError, Selection, anchor, check_coverage, contracts};
use kanjo_cli_commands::ethereum::ethereum_error;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::interrupt::remove_on_interrupt;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, dim, green, red};
use kanjo_cli_kit::say;
use kanjo_cli_operate::verify::compare_with_anchor;
use kanjo_ethereum::EthereumError;
use kanjo_services::bridge_error;
use kanjo_types::bridge::BridgeDirection::{self, Inbound, Outbound};
use kanjo_types::bridge::BridgeOperation;
use kanjo_types::{Amount, Operation, ResultCode, WalletId};
use serde_json::{Map, Value, json};
use std::path::PathBuf;

/// Options of `kanjo bridge demo`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge demo\n\n\
    It needs anvil, the Ethereum node of Foundry, and leaves nothing behind.")]
pub struct DemoArgs {
    /// The anvil binary [default: in a checkout, that of the tests; or else the one on the PATH].
    #[arg(long, value_name = "FILE")]
    anvil: Option<PathBuf>,
}

struct Demo {
    bed: Testbed,
    is_quiet: bool,
    checks: Map<String, Value>,
}

pub fn run(ctx: &Context, args: &DemoArgs) -> CliResult {
    let dir = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    remove_on_interrupt(dir.path().to_owned());
    let bed = Testbed::start(args.anvil.as_deref(), dir.path())?;
    let mut demo = Demo { bed, is_quiet: ctx.json, checks: Map::new() };
    if !ctx.json {
        say!("{}  {}", bold("kanjo bridge demo"), dim("a ledger, anvil, and 2 of 3 signers"));
    }
    for step in [Demo::transfers, Demo::refunds, Demo::attacks, Demo::anchors] {
        step(&mut demo)?;
    }
    let ok = demo.checks.values().all(|passed| passed == true);
    if ctx.json {
        print_json(&json!({ "ok": ok, "checks": demo.checks }));
    } else {
        say!(
            "\nThe bridge trusts any two signers together, the ledger's governors and the contract's owner."
        );
    }
    let code = if ctx.json { ALREADY_REPORTED } else { "demo" };
    if ok { Ok(()) } else { Err(CliError::new(code, "a check of the demo failed")) }
}

impl Demo {
    fn heading(&self, title: &str) {
        if !self.is_quiet {
            say!("\n{}", bold(title));
        }
    }

    fn check(&mut self, name: &str, passed: bool, text: &str) {
        if !self.is_quiet {
            say!("  {} {text}", if passed { green("✓") } else { red("✗") });
        }
        self.checks.insert(name.to_owned(), passed.into());
    }

    fn transfers(&mut self) -> CliResult {
        self.heading("Transfers");
        let (yen, wallet) = (self.bed.yen, self.bed.ledger.wallet);
        self.bed.send(yen, 5_000)?;
        let passed = self.bed.settle(yen)? == (FUNDS - 5_000, 5_000);
        self.check("own_out", passed, "5,000 JPY go into the escrow, and are minted on anvil");
        self.bed.deposit(yen, wallet, 2_000)?;
        let passed = self.bed.settle(yen)? == (FUNDS - 3_000, 3_000);
        self.check("own_back", passed, "2,000 are burnt there, and released here");
        for (symbol, standard) in [("USDX", 20), ("GOLD", 223)] {
            let guest = self.bed.guest(symbol, standard == 223)?;
            self.bed.deposit(guest, wallet, 700)?;
            let passed = self.bed.settle(guest)? == (700, FUNDS - 700);
            let text = format!(
                "700 {symbol}, an ERC-{standard} token, are escrowed there and issued here"
            );
            self.check(&format!("erc{standard}_in"), passed, &text);
            self.bed.send(guest, 300)?;
            let passed = self.bed.settle(guest)? == (400, FUNDS - 400);
            self.check(
                &format!("erc{standard}_out"),
                passed,
                "300 are released there, and redeemed here",
            );
        }
        Ok(())
    }

    /// Returns whether the newest transfer has taken money, and gives it back for `reason`.
    fn is_refunded(
        &self,
        before: (u128, u128),
        direction: BridgeDirection,
        reason: ResultCode,
    ) -> CliResult<bool> {
        let Testbed { yen, ledger, .. } = &self.bed;
        let is_back = self.bed.balances(*yen)? != before && self.bed.settle(*yen)? == before;
        let counters = ledger.adapter.bridge().map_err(bridge_error)?.counters;
        let sequence = if direction == Outbound { counters.sent } else { counters.received };
        Ok(is_back
            && ledger.adapter.transfer(direction, sequence).map_err(bridge_error)?.result
                == Some(reason))
    }

    fn refunds(&mut self) -> CliResult {
        self.heading("Refunds and limits");
        let (yen, before) = (self.bed.yen, self.bed.balances(self.bed.yen)?);
        self.bed.send_to(yen, self.bed.domain.contract, 100, HOUR_S)?;
        let passed = self.is_refunded(before, Outbound, ResultCode::ForeignRefusal)?;
        self.check("refund_outbound", passed, "a transfer that anvil refuses is refunded here");
        self.bed.deposit(yen, WalletId([7; 16]), 100)?;
        let passed = self.is_refunded(before, Inbound, ResultCode::UnknownTargetWallet)?;
        self.check(
            "refund_inbound",
            passed,
            "one to a wallet that does not exist is refunded there",
        );
        self.bed.send_to(yen, self.bed.holder.address(), 100, 60)?;
        self.bed
            .chain
            .request::<Value>("evm_increaseTime", json!([120]))
            .map_err(ethereum_error)?;
        let passed = self.is_refunded(before, Outbound, ResultCode::PacketTimedOut)?;
        self.check("refund_timeout", passed, "one that arrives after its timeout is refunded");
        let passed = self.bed.send(yen, LIMITS.daily.0).is_err_and(|it| it.code == "bridge_limit");
        self.check("rate_limit", passed, "one above what is left of the daily limit is refused");
        Ok(())
    }

    fn attacks(&mut self) -> CliResult {
        self.heading("Faults and signers");
        let (bed, yen) = (&self.bed, self.bed.yen);
        let (old, (here, there)) = (bed.relayer(&bed.ledger, &bed.signers), bed.balances(yen)?);
        let relayed = bed.reorganise(|| {
            bed.deposit(yen, bed.ledger.wallet, 100)?;
            old.relay(Inbound, true).map_err(bridge_error)
        })?;
        let passed = relayed == 0 && bed.settle(yen)? == (here, there);
        self.check("reorganisation", passed, "a deposit that is reorganised away pays nothing");
        let mut signers = vec![new_ethereum_key()?, new_ethereum_key()?];
        signers.extend(self.bed.signers.pop());
        let (bed, trusted) = (&self.bed, two_of(&signers));
        bed.send(yen, 500)?;
        bed.holder
            .send(bed.domain.contract, &contracts::set_signers(&trusted))
            .map_err(bridge_error)?;
        bed.ledger
            .run(BridgeOperation::SetSigners { bridge: bed.ledger.bridge, signers: trusted })?;
        let is_short =
            |it| matches!(old.relay(it, true), Err(BridgeError::TooFewSigners { found: 1, .. }));
        let passed = is_short(Inbound) && is_short(Outbound);
        self.check(
            "too_few_signers",
            passed,
            "with two signers replaced, the old three are too few",
        );
        self.bed.signers = signers;
        let passed = self.bed.settle(yen)? == (here - 500, there + 500);
        self.check("rotation", passed, "the new signers complete the transfer that was in flight");
        let coverage = check_coverage(&self.bed.ledger.adapter, &self.bed.foreign, None)
            .map_err(bridge_error)?;
        let amounts = coverage.tokens.iter().map(|it| [it.escrow.0, it.circulating.0]);
        let passed = coverage.ok && amounts.eq([[3_500; 2], [400; 2], [400; 2]]);
        self.check(
            "coverage",
            passed,
            "the escrows equal what circulates: 3,500 JPY, 400 USDX, 400 GOLD",
        );
        Ok(())
    }

    fn anchors(&mut self) -> CliResult {
        self.heading("Anchors");
        let (bed, ledger) = (&self.bed, &self.bed.ledger);
        let relayer = bed.relayer(ledger, &bed.signers);
        let issue = Operation::Issue { token: JPY, to: ledger.wallet, amount: Amount(1) };
        let first =
            anchor::publish(&relayer, &ledger.adapter, &bed.foreign).map_err(bridge_error)?;
        let id = ledger.run(issue.clone())?;
        relayer.relay(Inbound, true).map_err(bridge_error)?;
        let head = bed
            .foreign
            .prove(&Selection::head(bed.foreign.state().map_err(bridge_error)?.height))
            .map_err(bridge_error)?
            .head;
        let recorded = ledger
            .adapter
            .bridge()
            .map_err(bridge_error)?
            .head
            .map(|it| (it.hash.0, it.state_root.0));
        let second =
            anchor::publish(&relayer, &ledger.adapter, &bed.foreign).map_err(bridge_error)?;
        let verified = bed
            .chain
            .call(
                bed.anchor,
                &anchor::receipt_call(&ledger.adapter, &bed.foreign, id).map_err(bridge_error)?,
            )
            .map_err(ethereum_error)?;
        let fork = bed.fork()?;
        (0..=second).try_for_each(|_| fork.run(issue.clone()).map(drop))?;
        let forged =
            anchor::publish(&bed.relayer(&fork, &bed.signers), &fork.adapter, &bed.foreign);
        let anchored =
            kanjo_ethereum::anchor::latest(&bed.chain, bed.anchor).map_err(ethereum_error)?;
        let audit = |data: &PathBuf| {
            let mut report =
                kanjo_node::audit::verify(data, &mut |_| ()).ok().filter(|it| it.ok)?;
            compare_with_anchor(&mut report, anchored.as_ref()?);
            Some(report.ok)
        };
        let audits = (audit(&ledger.data), audit(&fork.data));
        let text =
            format!("anvil's final block {} and its state root are recorded here", head.number);
        self.check("anchor_inbound", recorded == Some((head.hash.0, head.stateRoot.0)), &text);
        let text = format!("header {second} is anchored there, proven to extend header {first}");
        self.check(
            "anchor_outbound",
            anchored.is_some_and(|it| it.height == second && second > first),
            &text,
        );
        let passed = (verified.transactionId.0, verified.result) == (id.0.0, 0);
        self.check(
            "receipt_verified",
            passed,
            "the contract there verifies a receipt of this ledger",
        );
        let passed = matches!(forged, Err(BridgeError::Ethereum(EthereumError::Reverted(_))));
        self.check(
            "rewrite_refused",
            passed,
            "it refuses a rewritten history, even from the signers",
        );
        let text =
            "'kanjo verify --anchor' accepts the true history, and catches the rewritten one";
        self.check("rewrite_detected", audits == (Some(true), Some(false)), text);
        Ok(())
    }
}
