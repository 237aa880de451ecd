//! In-process banks for the netting demo, the sample economy and the benchmark. Their keys are
//! deterministic and not secret.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::roster::Member;
use kanjo_netting::round::{Message, Phase, Round, Timeouts};
use kanjo_netting::settlement::{Books, Settlement};
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, Party, Roster};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Hash, UserId};
use std::sync::{Arc, Mutex, MutexGuard};
use zeroize::Zeroizing;

/// The terminals of several banks and their shared books.
pub struct Banks {
    terminals: Vec<Mutex<Terminal>>,
    /// Commitments to each bank's balance.
    pub books: Arc<Books>,
}

fn seed(kind: u8, party: Party) -> [u8; 32] {
    let mut seed = [kind; 32];
    seed.iter_mut().zip(party.0.to_le_bytes()).for_each(|(to, from)| *to = from);
    seed
}

fn key(party: Party) -> CliResult<SecretKey> {
    let key = SecretKey::from_seed(KeyKind::Ed25519, seed(1, party));
    key.map_err(|error| CliError::new("key", error))
}

impl Banks {
    /// The digest of the banks' agreement.
    pub const CONTEXT: Hash = Hash([0; 32]);

    /// Creates one bank per entry of `funds`, with that amount paid in.
    pub fn new(funds: &[u64]) -> CliResult<Self> {
        Self::of_users(&funds.iter().map(|amount| (UserId::default(), *amount)).collect::<Vec<_>>())
    }

    /// Creates one bank per user of a ledger, with the amount that it has paid in.
    pub fn of_users(users: &[(UserId, u64)]) -> CliResult<Self> {
        let parties = || (0..).map(Party).zip(users);
        let member = |(party, (user, _)): (Party, &(UserId, u64))| -> CliResult<Member> {
            let agreement_key = PairSecret::public(&seed(2, party));
            Ok(Member { user: *user, key: key(party)?.public(), agreement_key })
        };
        let members = parties().map(member).collect::<CliResult<Vec<_>>>()?;
        let roster = Arc::new(Roster::new(&Self::CONTEXT, members));
        let mut books = Books::new(roster.clone());
        let mut terminals = Vec::new();
        for (party, (_, amount)) in parties() {
            let agreement_key = Zeroizing::new(seed(2, party));
            let terminal = Terminal::new(party, roster.clone(), key(party)?, agreement_key);
            let mut terminal = terminal.map_err(|error| CliError::new("terminal", error))?;
            books.pay_in(party, *amount);
            terminal.paid_in(*amount);
            terminals.push(Mutex::new(terminal));
        }
        Ok(Self { terminals, books: Arc::new(books) })
    }

    /// Returns the number of banks.
    #[expect(clippy::expect_used, reason = "there is one terminal per 16-bit party number")]
    pub fn count(&self) -> u16 {
        u16::try_from(self.terminals.len()).expect("the number of banks fits in 16 bits")
    }

    /// Locks and returns a bank's terminal.
    pub fn terminal(&self, party: Party) -> CliResult<MutexGuard<'_, Terminal>> {
        let terminal = self.terminals.get(usize::from(party.0)).and_then(|one| one.lock().ok());
        terminal.ok_or_else(|| CliError::new("terminal", format!("there is no {party}")))
    }

    /// Records obligations from `payer` to `payee`, signed by both.
    pub fn owe(&self, payer: Party, payee: Party, obligations: Vec<Obligation>) -> CliResult {
        let fail = |error| CliError::new("obligation", error);
        let offer = self.terminal(payer)?.owe(payee, obligations).map_err(fail)?;
        let answer = self.terminal(payee)?.accept_offer(&offer).map_err(fail)?;
        self.terminal(payer)?.record_acceptance(&answer).map_err(fail)
    }

    /// Runs the first round until it can settle. `publish` sees every message.
    pub fn run_round(
        &self,
        times: Timeouts,
        mut publish: impl FnMut(Party, &Message) -> CliResult,
    ) -> CliResult<Settlement> {
        let mut round = Round::open(self.books.clone(), 1, times, 0);
        while round.phase() <= Phase::Proving {
            for party in (0..self.count()).map(Party) {
                if let Some(message) = self.next_message(party, &round)? {
                    publish(party, &message)?;
                    round
                        .apply(party, message, 0)
                        .map_err(|error| CliError::new("round", error))?;
                }
            }
        }
        round.settlement().ok_or_else(|| CliError::new("round", "nothing settled"))
    }

    /// Returns the bank's message for the round's current phase, if it has one.
    pub fn next_message(&self, party: Party, round: &Round) -> CliResult<Option<Message>> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| CliError::new("random", error))?;
        let answer = self.terminal(party)?.answer(round, &random);
        answer.map_err(|error| CliError::new("terminal", error))
    }
}
