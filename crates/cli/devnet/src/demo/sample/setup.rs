//! The first transactions of the sample economy: its members and tokens, and one example of each
//! thing that the explorer and the console show.

use super::activity::{TOP_UP, hold, transfer};
use super::{DOLLAR, EMONEY, Economy, Member, Tokens};
use crate::demo::netting::Banks;
use kanjo_cli_commands::accounts::payee_name;
use kanjo_cli_commands::attributes::AttributeStore;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::now_ms;
use kanjo_netting::round::Timeouts;
use kanjo_netting::{Obligation, Party};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, OnInsufficientFunds, Reason,
    Recurrence, Role,
};
use kanjo_types::netting::NettingTimeouts;
use kanjo_types::policy::{ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::transaction::{CreateToken, Schedule};
use kanjo_types::{Access, ActionId, Amount, NettingId, Operation, TokenId, codec};

const DAY_MS: u64 = 86_400_000;
/// What each bank pays into the netting, in cents.
const BANK_FUNDS: u64 = 50_000_000;

impl Economy {
    /// Creates the economy on the ledger, and names its members in the address book.
    pub(super) fn create(&self, ctx: &Context) -> CliResult<Tokens> {
        let groups: [(&str, &[Member]); 5] = [
            ("customer", &self.customers),
            ("customer", std::slice::from_ref(&self.suspect)),
            ("merchant", &self.shops),
            ("staff", &self.officers),
            ("bank", &self.banks),
        ];
        let members =
            groups.iter().flat_map(|(category, all)| all.iter().map(|it| (*category, it)));
        let mut accounts = Vec::new();
        let mut operations = labels(&self.operator, "issuer").to_vec();
        let mut names = vec![(self.operator.user, payee_name::opening(self.operator.title)?)];
        for (category, member) in members {
            names.push((member.user, payee_name::opening(member.title)?));
            let access = Access::Single(member.key.public());
            operations.push(Operation::CreateUser { access, number: 0 });
            operations.push(Operation::CreateWallet { owner: member.user, number: 0 });
            operations.extend(labels(member, category));
            accounts.push(member);
        }
        operations.extend(self.token_definitions());
        operations.extend(names.iter().map(|(user, name)| name.operation(*user)));
        AttributeStore::new(ctx.home.directory(), self.chain)
            .commit(&names, || self.run(&self.operator, operations))?;
        ctx.home.update_book(self.chain, |book| {
            accounts.iter().for_each(|it| book.add_account(it.name, it.user, Some(it.wallet)));
        })?;
        for (user, name) in &names {
            payee_name::publish(&self.client, *user, name)?;
        }
        let tokens = self.tokens()?.ok_or_else(|| CliError::new("sample", "a token is missing"))?;
        self.fund(tokens)?;
        self.add_agreements(tokens.yen)?;
        self.add_cases(tokens.yen)?;
        self.net(tokens.dollar)?;
        Ok(tokens)
    }

    fn token_definitions(&self) -> [Operation; 2] {
        let mut holders = self.officers.each_ref().map(|officer| officer.user).to_vec();
        holders.sort();
        let grant = |role| Grant { role, holders: holders.clone(), threshold: 2 };
        let regulated = Policy {
            freezable: true,
            reversal: Some(ReversalRule {
                window_ms: 90 * DAY_MS,
                clawback: ClawbackPolicy::Claim,
            }),
            fee: Some(Fee::new(Amount(1), 50, self.operator.wallet)),
            ..Policy::default()
        };
        let token = |symbol: &str, name: &str, decimals, policy, grants| {
            Operation::CreateToken(CreateToken {
                symbol: symbol.to_owned(),
                name: name.to_owned(),
                decimals,
                issuer: self.operator.user,
                policy: Box::new(policy),
                grants,
            })
        };
        let grants = [Role::Freezer, Role::Reverser].map(grant).to_vec();
        [
            token(EMONEY, "Sakura Pay yen", 0, regulated, grants),
            token(DOLLAR, "US dollar deposit", 2, Policy::default(), Vec::new()),
        ]
    }

    fn fund(&self, Tokens { yen, dollar }: Tokens) -> CliResult {
        let issue = |token, to: &Member, amount| Operation::Issue { token, to: to.wallet, amount };
        let customers = self.customers.iter().chain([&self.suspect]);
        let top_ups = customers.flat_map(|it| [issue(yen, it, TOP_UP), issue(dollar, it, TOP_UP)]);
        let reserves = self.banks.iter().map(|it| issue(dollar, it, Amount(BANK_FUNDS.into())));
        self.run(&self.operator, top_ups.chain(reserves).collect()).map(drop)
    }

    /// Adds a hold that stays open, and a monthly payment.
    fn add_agreements(&self, token: TokenId) -> CliResult {
        let ([customer, ..], [.., railway, _, hotel]) = (&self.customers, &self.shops);
        let pass = Operation::Schedule(Schedule {
            token,
            from: customer.wallet,
            to: railway.wallet,
            amount: Amount(9_800),
            first_ms: now_ms() + 60_000,
            every: Some(Recurrence::Months(1)),
            times: Some(12),
            on_insufficient_funds: OnInsufficientFunds::Skip,
            reference: "Commuter pass".to_owned(),
        });
        self.run(customer, vec![hold(token, customer, hotel, 28_000, "Booking 4711"), pass])
            .map(drop)
    }

    /// Adds a fraud case: a freeze that both officers approved, and a reversal that awaits the
    /// second.
    fn add_cases(&self, token: TokenId) -> CliResult {
        let ([maker, checker], [_, victim, ..]) = (&self.officers, &self.customers);
        let scam = transfer(token, victim, &self.suspect, 48_000, "Concert tickets");
        let scam = self.run(victim, vec![scam])?;
        let propose = |action| {
            let reason = Reason { code: "FRAUD".to_owned(), reference: "Case 2041".to_owned() };
            let request =
                Box::new(ActionRequest { action, reason, expires_ms: now_ms() + 30 * DAY_MS });
            self.run(maker, vec![Operation::Action { request, evidence: Vec::new() }])
        };
        let (target, direction) = (FreezeTarget::Wallet(self.suspect.wallet), Direction::Both);
        let freeze = propose(AdminAction::Freeze { token, target, direction, until_ms: None })?;
        let action = ActionId::derive(freeze, 0, 0);
        self.run(checker, vec![Operation::ApproveAction { action, evidence: Vec::new() }])?;
        let payment = kanjo_types::PaymentId { transaction: scam, posting: 0 };
        propose(AdminAction::reversal(token, vec![payment.into()])).map(drop)
    }

    /// Creates a netting among the banks, and settles its first round.
    fn net(&self, token: TokenId) -> CliResult {
        let banks = Banks::of_users(&self.banks.each_ref().map(|bank| (bank.user, BANK_FUNDS)))?;
        let roster = banks.books.roster();
        let netting = NettingId::derive(roster.id(), token);
        let members = roster.parties().filter_map(|party| roster.member(party).cloned()).collect();
        let (gathering_ms, proving_ms) = (30_000, 30_000);
        let timeouts = NettingTimeouts { gathering_ms, proving_ms, round_ms: 120_000 };
        let create = Operation::CreateNetting { token, context: Banks::CONTEXT, members, timeouts };
        self.run(&self.operator, vec![create])?;
        for (member, bank) in (0..).zip(&self.banks) {
            let (from, amount) = (bank.wallet, Amount(BANK_FUNDS.into()));
            self.run(bank, vec![Operation::PayIntoNetting { netting, member, from, amount }])?;
        }
        for (payer, payee, amount) in [(0, 1, 74_000_000), (1, 2, 61_500_000), (2, 0, 58_250_000)] {
            let (payer, payee) = (Party(payer), Party(payee));
            banks.owe(payer, payee, vec![Obligation::new(payer, payee, amount)])?;
        }
        let [first, ..] = &self.banks;
        self.run(first, vec![Operation::OpenNettingRound { netting, member: 0 }])?;
        let settlement =
            banks.run_round(Timeouts { gathering_ms, proving_ms }, |party, message| {
                let (member, message) = (party.0, codec::to_bytes(message));
                let bank = self.banks.get(usize::from(member));
                let bank = kanjo_types::invariant::guaranteed(bank, "every party is a bank");
                self.run(
                    bank,
                    vec![Operation::PostToNetting { netting, member, round: 1, message }],
                )
                .map(drop)
            })?;
        let settlement = codec::to_bytes(&settlement);
        self.run(first, vec![Operation::SettleNetting { netting, member: 0, settlement }]).map(drop)
    }
}

/// Returns the labels of a member's user and wallet. A real ledger must not put names of people in
/// labels, which are permanent; these people are invented.
fn labels(member: &Member, category: &str) -> [Operation; 2] {
    [LabelTarget::User(member.user), LabelTarget::Wallet(member.wallet)].map(|target| {
        Operation::Label {
            target,
            external_id: Some(member.name.to_owned()),
            category: Some(category.to_owned()),
            metadata: [("name".to_owned(), member.title.to_owned())].into(),
        }
    })
}
