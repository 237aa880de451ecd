//! The accounts and bookings of the reference core bank.
//!
//! # Invariants
//! - A key gets one result, and keeps it for ever.
//! - A booking makes both of its entries or neither, and overdraws only the interbank account.

use crate::config::INTERBANK_ACCOUNT;
use crate::core_bank::{Balance, Booking, BookingRequest, BookingResult};
use crate::journal::StateMachine;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_bank_files::Decimal;
use kanjo_types::{Amount, SignedAmount};
use std::collections::{BTreeMap, HashMap};

/// What a booking does to the deposit account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) enum Side {
    Debit,
    Credit,
}

/// An entry of the journal.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) enum Event {
    /// The first use of a key: by a debit or a credit, or by a cancellation.
    Keyed(String, Option<(Side, BookingRequest)>),
    /// An administrator's change of an account's balance, and of whether it is closed.
    Changed(String, Option<u128>, Option<bool>),
}

#[derive(Debug, Clone, Copy, Default)]
struct Account {
    balance: SignedAmount,
    is_closed: bool,
}

#[derive(Debug)]
pub(super) struct Accounts {
    currency: String,
    pub decimals: u8,
    accounts: BTreeMap<String, Account>,
    pub bookings: HashMap<String, (Booking, Option<(Side, BookingRequest)>)>,
}

impl Accounts {
    pub(super) fn new(currency: String, decimals: u8, balances: BTreeMap<String, u128>) -> Self {
        let open =
            |(name, balance)| (name, Account { balance: Amount(balance).into(), is_closed: false });
        Self {
            currency,
            decimals,
            accounts: balances.into_iter().map(open).collect(),
            bookings: HashMap::new(),
        }
    }

    pub(super) fn balance(&self, name: &str) -> Option<Balance> {
        self.accounts.get(name).map(|account| Balance {
            account: name.to_owned(),
            balance: account.balance.to_decimal(self.decimals),
            currency: self.currency.clone(),
            closed: account.is_closed,
            sequence: self.bookings.len() as u64,
        })
    }

    /// Makes both entries, or returns the code of the reason why not.
    fn book(&mut self, side: Side, request: &BookingRequest) -> Result<(), &'static str> {
        if request.currency != self.currency {
            return Err("wrong_currency");
        }
        let amount = Decimal::parse(&request.amount).and_then(|it| it.units(self.decimals));
        let amount = amount.filter(|amount| *amount > 0).ok_or("invalid_amount")?;
        let (from, to) = match side {
            _ if request.account == request.control_account => return Err("same_account"),
            Side::Debit => (&request.account, &request.control_account),
            Side::Credit => (&request.control_account, &request.account),
        };
        let balance = |name| match self.accounts.get(name) {
            None => Err("unknown_account"),
            Some(account) if account.is_closed => Err("account_closed"),
            Some(account) => Ok(account.balance),
        };
        let (payer, payee) = (balance(from)?, balance(to)?);
        let amount = SignedAmount::from(Amount(amount));
        let payer =
            payer.checked_sub(amount).filter(|it| it.loss() == 0 || from == INTERBANK_ACCOUNT);
        let payer = payer.ok_or("insufficient_funds")?;
        let payee = payee.checked_add(amount).ok_or("invalid_amount")?;
        for (name, balance) in [(from, payer), (to, payee)] {
            self.accounts.insert(name.clone(), Account { balance, is_closed: false });
        }
        Ok(())
    }
}

impl StateMachine for Accounts {
    type Event = Event;

    fn apply(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Keyed(key, _) if self.bookings.contains_key(&key) => return None,
            Event::Keyed(key, request) => {
                let booked =
                    request.as_ref().map_or(Err("cancelled"), |(side, it)| self.book(*side, it));
                let booking = Booking {
                    key: key.clone(),
                    result: if booked.is_ok() {
                        BookingResult::Booked
                    } else {
                        BookingResult::Rejected
                    },
                    reason: booked.err().map(str::to_owned),
                    sequence: self.bookings.len() as u64 + 1,
                };
                self.bookings.insert(key, (booking, request));
            }
            Event::Changed(name, balance, is_closed) => {
                let account = self.accounts.entry(name).or_default();
                account.balance = balance.map_or(account.balance, |it| Amount(it).into());
                account.is_closed = is_closed.unwrap_or(account.is_closed);
            }
        }
        Some(())
    }
}
