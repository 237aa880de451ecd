//! The second part of the demo: purchases across two banks, a refund, and the netting round.

use super::{Demo, Findings, ISSUED, PRICE, Step, amount, balance, number};
use crate::zone_network::{
    DEPOSIT_TOKEN, GOODS_TOKEN, ISSUER, MIRROR_TOKEN, RESERVES, SECOND_ISSUER, SECOND_MIRROR_TOKEN,
    SECOND_TOKEN, SETTLEMENT_TOKEN,
};
use kanjo_api::TokenRef;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{group_digits, grouped};
use kanjo_client::zones::SettledOrder;
use kanjo_types::{Operation, OrderId, TokenId};
use serde::Serialize;

/// In yen: what Bob converts at bank B, and what he charges.
const DEPOSITED: u64 = 30_000;
const CHARGED: u64 = 10_000;
/// What Alice pays him for a ticket, what he refunds, and what he pays the shop for another.
const SALE: u64 = 9_000;
const REFUND: u64 = 2_000;
const PURCHASE: u64 = 3_000;
/// What bank A owes after that.
const DEBT: u64 = SALE - REFUND - PURCHASE;

/// A bank's figures, in yen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct Bank {
    /// The sum of the wallets that hold its token.
    tokens: i64,
    /// What it has issued against deposits, less what it has redeemed to them.
    deposits: i64,
    /// As the ledger's agreement has them.
    net_position: i64,
    unsettled: i64,
    /// Its balance in the settlement token.
    reserves: i64,
}

impl Bank {
    fn is_balanced(&self) -> bool {
        self.tokens == self.deposits + self.net_position
    }
}

impl std::fmt::Display for Bank {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [tokens, deposits, position, unsettled, reserves] =
            [self.tokens, self.deposits, self.net_position, self.unsettled, self.reserves]
                .map(|it| group_digits(&it.to_string()));
        write!(
            out,
            "tokens {tokens} = deposits {deposits} + position {position:>6}  unsettled {unsettled:>6}  reserves {reserves:>7}"
        )
    }
}

impl Demo<'_> {
    fn bank(&self, issuer: &str, token: TokenId, deposits: u64) -> CliResult<Bank> {
        let own = self.network.home.book(self.pair.financial)?.wallet(issuer)?;
        let customers = [self.alice, self.shop, self.bob].into_iter();
        let wallets = customers.flat_map(|it| [it.wallet, self.pair.zone_wallet(it.user)]);
        let balances = wallets.chain([own]).map(|it| balance(&self.financial, it, token));
        let position = self.financial.interbank_position(&TokenRef::Number(token))?;
        let unsettled = position.agreements.first().map(|it| it.unsettled).unwrap_or_default();
        Ok(Bank {
            tokens: balances.sum::<CliResult<u64>>()?.cast_signed(),
            deposits: deposits.cast_signed(),
            net_position: number(&position.net_position)?,
            unsettled: number(&unsettled)?,
            reserves: balance(&self.financial, own, SETTLEMENT_TOKEN)?.cast_signed(),
        })
    }

    /// Returns both banks' figures, once the business zone knows of every change.
    fn banks(&self) -> CliResult<[Bank; 2]> {
        self.network.wait_synced(self.retail)?;
        let first = self.bank(ISSUER, DEPOSIT_TOKEN, ISSUED - PRICE)?;
        Ok([first, self.bank(SECOND_ISSUER, SECOND_TOKEN, DEPOSITED)?])
    }

    /// Shows a step after which bank A must have sent `sent`, net, and paid `paid` of that.
    fn record_banks(
        &mut self,
        step: &'static str,
        ok: bool,
        text: String,
        [sent, paid]: [u64; 2],
        mut notes: Vec<String>,
    ) -> CliResult {
        let banks @ [first, second] = self.banks()?;
        let (sent, paid, reserves) =
            (sent.cast_signed(), paid.cast_signed(), number::<i64>(&RESERVES)?);
        let is_right = |bank: Bank, sign: i64| {
            let expected = (sign * sent, sign * (sent - paid), reserves + sign * paid);
            bank.is_balanced() && (bank.net_position, bank.unsettled, bank.reserves) == expected
        };
        let ok = ok && is_right(first, -1) && is_right(second, 1);
        notes.extend([format!("bank A  {first}"), format!("bank B  {second}")]);
        self.screen.check(ok, &text, &notes);
        self.steps.push(Step { step, ok, text, found: Findings::TwoBanks { banks } });
        Ok(())
    }

    /// Returns the mirror money of Alice and of Bob, and Alice's tickets.
    fn mirrors(&self) -> CliResult<[u64; 3]> {
        self.network.wait_synced(self.retail)?;
        let [alice, bob] = [self.alice, self.bob].map(|it| self.pair.mirror_wallet(it.user));
        let held = |wallet, token| balance(&self.business, wallet, token);
        Ok([held(alice, MIRROR_TOKEN)?, held(bob, SECOND_MIRROR_TOKEN)?, held(alice, GOODS_TOKEN)?])
    }

    fn open_second_bank(&mut self) -> CliResult {
        let (network, bob, token) = (self.network, self.bob, SECOND_TOKEN);
        network.add_second_bank(self.retail)?;
        let issue = Operation::Issue { token, to: bob.wallet, amount: amount(DEPOSITED) };
        self.in_financial(SECOND_ISSUER, issue)?;
        self.in_financial(bob.name, self.pair.bind(token, bob.wallet))?;
        self.in_financial(bob.name, self.pair.charge(token, bob.user, amount(CHARGED)))?;
        let [_, charged, _] = self.mirrors()?;
        let to = self.pair.mirror_wallet(bob.user);
        let ticket = Operation::Issue { token: GOODS_TOKEN, to, amount: amount(1) };
        network.submit(self.retail, &["operator"], vec![ticket])?;
        let text = format!(
            "Bank B agrees on netting with Alice's bank A, and its customer Bob charges {} BJPY",
            grouped(charged)
        );
        self.record_banks("agreement", charged == CHARGED, text, [0, 0], Vec::new())
    }

    fn purchase_across(&mut self) -> CliResult<OrderId> {
        let [.., tickets] = self.mirrors()?;
        let (id, progress, notes) =
            self.buy(self.alice, MIRROR_TOKEN, self.bob, 1, SALE, "a ticket")?;
        let [_, earned, bought] = self.mirrors()?;
        let ok =
            progress.is_paid() == Some(true) && [earned, bought] == [CHARGED + SALE, tickets + 1];
        let text = format!(
            "Alice buys his ticket: {0} JPY are redeemed, {0} BJPY are issued, and A owes B",
            grouped(earned.saturating_sub(CHARGED))
        );
        self.record_banks("interbank_purchase", ok, text, [SALE, 0], notes).map(|()| id)
    }

    fn refund(&mut self, order: OrderId) -> CliResult {
        let [alice, bob, tickets] = self.mirrors()?;
        let refund = SettledOrder::fetch(&self.financial, order, Some(self.pair.business_client()))
            .and_then(|settled| settled.refund(amount(REFUND), "restricted view"));
        self.in_financial(self.bob.name, refund.map_err(|error| CliError::new("demo", error))?)?;
        let now @ [after, ..] = self.mirrors()?;
        let ok = now == [alice + REFUND, bob.saturating_sub(REFUND), tickets];
        let text = format!(
            "Bob refunds {} of that order, and both mirrors follow",
            grouped(after.saturating_sub(alice))
        );
        self.record_banks("refund", ok, text, [SALE - REFUND, 0], Vec::new())
    }

    pub(super) fn tell_of_two_banks(&mut self) -> CliResult {
        self.open_second_bank()?;
        let order = self.purchase_across()?;
        self.refund(order)?;
        let (_, progress, notes) =
            self.buy(self.bob, SECOND_MIRROR_TOKEN, self.shop, 1, PURCHASE, "a ticket")?;
        let text = format!("He buys a ticket for {} from the shop, at bank A", grouped(PURCHASE));
        let is_paid = progress.is_paid() == Some(true);
        self.record_banks("opposite_purchase", is_paid, text, [DEBT, 0], notes)?;
        let round =
            Operation::NetInterbank { token: DEPOSIT_TOKEN, settlement_token: SETTLEMENT_TOKEN };
        self.in_financial(ISSUER, round)?;
        let text = format!(
            "A netting round settles these payments of {} with {} of central bank money",
            grouped(SALE + REFUND + PURCHASE),
            grouped(DEBT)
        );
        self.record_banks("netting", true, text, [DEBT; 2], Vec::new())?;
        let report = self.check_zones()?;
        let text =
            "Each bank's tokens equal its deposits plus its net position, and all mirrors agree";
        let ok = report.ok && report.differences.is_empty();
        self.record_banks("invariant", ok, text.to_owned(), [DEBT; 2], Vec::new())
    }
}
