//! The model: the state that follows from the acknowledged operations.

use super::deployment::{World, YEN};
use super::failure;
use super::issuer::DOLLAR;
use kanjo_chaos::checker::Balances;
use kanjo_cli_kit::error::CliResult;
use kanjo_types::{PendingId, TransactionId, WalletId};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// A payment with an order number. Parties are numbers of customers.
#[derive(Debug, Clone, Copy)]
pub struct Order {
    pub number: u64,
    pub payer: usize,
    pub payee: usize,
    pub amount: u64,
}

/// A hold that is open.
#[derive(Debug, Clone, Copy)]
pub struct Hold {
    pub id: PendingId,
    pub payer: usize,
    pub payee: usize,
    pub amount: u64,
    pub expires_ms: u64,
}

/// The expected state.
#[derive(Debug)]
pub struct Model {
    /// The issuer's dollars, in cents.
    pub dollars: Balances,
    /// The number and the cents of each sale that was paid.
    pub sales: Vec<(u64, u64)>,
    /// The numbers of the sales that lacked the funds.
    pub declined_sales: Vec<u64>,
    /// The number of months that are closed.
    pub closes: usize,
    /// The cents of each of the issuer's customers at the start of the open month.
    pub opening: BTreeMap<WalletId, i128>,
    /// The yen of the financial zone.
    pub yen: Balances,
    /// The banks' yen in the confidential netting.
    pub hidden_balances: Vec<i128>,
    /// The balances in the ERC-20 contract.
    pub points: BTreeMap<WalletId, i128>,
    /// The paid orders, with their transactions.
    pub orders: Vec<(Order, TransactionId)>,
    pub holds: Vec<Hold>,
    /// The amount of each row of the SQL table `invoices`.
    pub invoices: BTreeMap<u64, u64>,
}

impl Model {
    /// Returns the state of a new ledger.
    pub fn new() -> Self {
        Self {
            dollars: Balances::new(DOLLAR),
            sales: Vec::new(),
            declined_sales: Vec::new(),
            closes: 0,
            opening: BTreeMap::new(),
            yen: Balances::new(YEN),
            hidden_balances: Vec::new(),
            points: BTreeMap::new(),
            orders: Vec::new(),
            holds: Vec::new(),
            invoices: BTreeMap::new(),
        }
    }

    /// Returns the money of the holds that have expired by `now_ms`.
    pub fn expire_holds(&mut self, world: &World, now_ms: u64) -> CliResult {
        for hold in self.holds.extract_if(.., |it| it.expires_ms <= now_ms) {
            let amount = i128::from(hold.amount);
            self.yen.change(world.customer(hold.payer)?.wallet, amount, -amount);
        }
        Ok(())
    }

    pub fn pay_points(&mut self, from: WalletId, to: WalletId, amount: u64) {
        *self.points.entry(from).or_default() -= i128::from(amount);
        *self.points.entry(to).or_default() += i128::from(amount);
    }
}

/// Fails unless `found` has exactly the `expected` entries, each once and in any order.
pub fn require_same<T: Ord + Debug>(
    what: &str,
    found: impl IntoIterator<Item = T>,
    expected: impl IntoIterator<Item = T>,
) -> CliResult {
    let mut surplus = BTreeMap::<T, i64>::new();
    found.into_iter().for_each(|entry| *surplus.entry(entry).or_default() += 1);
    expected.into_iter().for_each(|entry| *surplus.entry(entry).or_default() -= 1);
    surplus.retain(|_, count| *count != 0);
    if surplus.is_empty() {
        return Ok(());
    }
    let describe = |(entry, count): (&T, &i64)| {
        format!("{} {entry:?}", if *count > 0 { "unexpected" } else { "missing" })
    };
    let first: Vec<String> = surplus.iter().take(4).map(describe).collect();
    Err(failure(format!("{what}: {} differences, such as {}", surplus.len(), first.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_changed_or_repeated_entry_is_a_difference() {
        let compare = |found: &[(u8, u8)]| {
            require_same("orders", found.to_vec(), [(1, 5), (2, 7)]).map_err(|it| it.message)
        };
        assert_eq!(compare(&[(2, 7), (1, 5)]), Ok(()));
        for (found, message) in [
            (&[(1, 5)][..], "1 differences, such as missing (2, 7)"),
            (&[(1, 5), (2, 8)], "2 differences, such as missing (2, 7), unexpected (2, 8)"),
            (&[(1, 5), (1, 5), (2, 7)], "1 differences, such as unexpected (1, 5)"),
        ] {
            assert_eq!(compare(found), Err(format!("orders: {message}")));
        }
    }
}
