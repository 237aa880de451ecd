//! Accounts in regulated dollars with a fee, and random orders between them.

use crate::bench::accounts::{self, VALID_FOR};
use crate::bench::apps::payments::{BALANCE_UNIT, Order, pairs};
use crate::bench::prepare;
use kanjo_cli_devnet::load::{PreparedRequest, on_all_cores};
use kanjo_cli_kit::error::CliResult;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::batch_signature::{self, BATCH_MAX};
use kanjo_types::policy::{Fee, Policy};
use kanjo_types::signature::SecretKey;
use kanjo_types::transaction::{CreateToken, OPERATIONS_MAX};
use kanjo_types::{
    Access, Amount, ChainId, ClientId, Genesis, KeySignature, Operation, SignedTransaction,
    TokenId, TransactionBody, UserId, WalletId, protocol,
};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde::Serialize;

/// Orders in a request: a multiple of those under one batch signature.
const PER_REQUEST: usize = 16 * BATCH_MAX;
/// Every order is of $12.50, and costs 10 cents and 1 %.
const AMOUNT: Amount = Amount(1_250);
const FEE: (Amount, u16) = (Amount(10), 100);
/// The balances of this many accounts are checked.
const CHECKED_MAX: usize = 500;

/// Who signs an order. Every other account has its own key, and the rest are in custody.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Signing {
    /// The payer, with its own key.
    Payer = 0,
    /// The custodian, once for a batch, as a Wallets Manager does.
    Custodian = 1,
}

struct Account {
    /// `None` in custody.
    key: Option<SecretKey>,
    user: UserId,
    wallet: WalletId,
    balance: u128,
}

/// The accounts of another ledger, each with what the orders of this one have paid to it.
struct OtherLedger {
    chain: ChainId,
    accounts: Vec<(WalletId, u128)>,
}

/// The payee of an order, with this ledger's client of its ledger unless it is here.
type Payee = (WalletId, Option<ClientId>);

/// A seeded generator of orders, which knows the balances that they must leave.
pub struct Orders {
    chain: ChainId,
    /// The issuer and custodian.
    operator: (SecretKey, UserId),
    token: TokenId,
    fee: Fee,
    accounts: Vec<Account>,
    /// The other ledgers, whose accounts are as likely to be paid as its own.
    others: Vec<OtherLedger>,
    /// The number of orders so far.
    signed: usize,
}

impl Orders {
    /// Creates the token, and `count` funded accounts, which must be an even number.
    pub fn create(genesis: &Genesis, client: &Client, count: usize) -> CliResult<Self> {
        let mut this = Self::new(genesis)?;
        this.create_token(client)?;
        this.open_accounts(client, count, None).map(|()| this)
    }

    /// Returns a generator without accounts, for the next token of a new ledger.
    pub fn new(genesis: &Genesis) -> CliResult<Self> {
        let (chain, issuer) = (genesis.chain_id(), accounts::operator_id(genesis)?);
        let fee = Fee::new(FEE.0, FEE.1, WalletId::derive(chain, issuer, 0));
        let token = TokenId(genesis.tokens.len() as u32 + 1);
        let (operator, accounts, others) =
            ((accounts::operator()?, issuer), Vec::new(), Vec::new());
        Ok(Self { chain, operator, token, fee, accounts, others, signed: 0 })
    }

    pub fn token(&self) -> TokenId {
        self.token
    }

    pub fn create_token(&self, client: &Client) -> CliResult {
        let issuer = self.operator.1;
        let dollars = Operation::CreateToken(CreateToken {
            symbol: "USD".to_owned(),
            name: "US dollar".to_owned(),
            decimals: 2,
            issuer,
            policy: Box::new(Policy { fee: Some(self.fee), ..Policy::regulated() }),
            grants: Vec::new(),
        });
        self.submit(client, vec![Operation::CreateWallet { owner: issuer, number: 0 }, dollars])
    }

    /// Opens and funds `count` accounts. If this ledger has joined the token, its `home` issues.
    pub fn open_accounts(
        &mut self,
        client: &Client,
        count: usize,
        home: Option<(&Self, &Client)>,
    ) -> CliResult {
        let each = OPERATIONS_MAX / 3;
        let created = on_all_cores(count.div_ceil(each), |part| {
            let opened = (part * each..count.min((part + 1) * each)).map(|index| self.open(index));
            let (accounts, operations): (Vec<Account>, Vec<_>) =
                opened.collect::<CliResult<_>>()?;
            let (mut operations, (issuer, node)) =
                (operations.into_flattened(), home.unwrap_or((self, client)));
            if home.is_some() {
                self.submit(client, std::mem::take(&mut operations))?;
            }
            for &Account { wallet, balance, .. } in &accounts {
                let ledger = ClientId::derive(issuer.chain, self.chain);
                operations.extend(home.map(|_| Operation::Locate { wallet, ledger }));
                operations.push(Operation::Issue {
                    token: issuer.token,
                    to: wallet,
                    amount: Amount(balance),
                });
            }
            issuer.submit(node, operations).map(|()| accounts)
        })?;
        self.accounts = created.into_iter().flatten().collect();
        // The fees go to the same owner on every ledger.
        self.fee.receiver =
            WalletId::derive(self.chain, home.map_or(&*self, |it| it.0).operator.1, 0);
        Ok(())
    }

    /// Lets orders pay the accounts of `other` too.
    pub fn pay_into(&mut self, other: &Self) {
        let accounts = other.accounts.iter().map(|it| (it.wallet, 0)).collect();
        self.others.push(OtherLedger { chain: other.chain, accounts });
    }

    /// Adds what the orders of `other` have paid to the expected balances.
    pub fn receive_from(&mut self, other: &Self) {
        let paid =
            other.others.iter().filter(|it| it.chain == self.chain).flat_map(|it| &it.accounts);
        self.accounts.iter_mut().zip(paid).for_each(|(account, (_, paid))| account.balance += paid);
    }

    /// Submits a transaction of the operator, which must succeed.
    pub fn submit(&self, client: &Client, operations: Vec<Operation>) -> CliResult {
        let (key, author) = &self.operator;
        let builder = TransactionBuilder::new(self.chain, *author).operations(operations);
        prepare::submit(client, &PreparedRequest::of(&[builder.body_with_salt(0).sign(key)]).bytes)
    }

    /// Returns an account, and the operations that create it.
    fn open(&self, index: usize) -> CliResult<(Account, [Operation; 2])> {
        let has_key = index % 2 == Signing::Payer as usize;
        let key = has_key.then(|| accounts::account_key(index as u64)).transpose()?;
        let access = Access::Single(key.as_ref().unwrap_or(&self.operator.0).public());
        let number = if has_key { 0 } else { index as u64 };
        let user = UserId::derive(self.chain, &access, number);
        let (wallet, balance) = (WalletId::derive(self.chain, user, 0), BALANCE_UNIT.into());
        let operations = [
            Operation::CreateUser { access, number },
            Operation::CreateWallet { owner: user, number: 0 },
        ];
        Ok((Account { key, user, wallet, balance }, operations))
    }

    fn fee_of_order(&self) -> u128 {
        self.fee.for_amount(AMOUNT).unwrap_or_default().0
    }

    /// Signs the next `count` orders. Any account can be the payee.
    #[allow(clippy::indexing_slicing, reason = "the pairs are indexes of accounts")]
    pub fn sign(&mut self, signing: Signing, count: usize) -> CliResult<Vec<PreparedRequest>> {
        let mut rng = ChaCha8Rng::seed_from_u64(self.signed as u64);
        let drawn = pairs(&mut rng, self.accounts.len(), count);
        let (cost, ledgers) = (AMOUNT.0 + self.fee_of_order(), self.others.len() + 1);
        let book = |(payer, payee): (usize, usize)| {
            // Taking the neighbours of both keeps them distinct and uniform.
            let flip = (payer ^ signing as usize) & 1;
            let (payer, payee) = (payer ^ flip, payee ^ flip);
            self.accounts[payer].balance -= cost;
            let Some(other) = self.others.get_mut(rng.next_u32() as usize % ledgers) else {
                self.accounts[payee].balance += AMOUNT.0;
                return (payer, (self.accounts[payee].wallet, None));
            };
            other.accounts[payee].1 += AMOUNT.0;
            (payer, (other.accounts[payee].0, Some(ClientId::derive(self.chain, other.chain))))
        };
        let pairs: Vec<(usize, Payee)> = drawn.into_iter().map(book).collect();
        let requests = on_all_cores(count.div_ceil(PER_REQUEST), |position| {
            let first = self.signed + position * PER_REQUEST;
            let mut rng = ChaCha8Rng::seed_from_u64(!(first as u64));
            let (mut signed, mut in_custody) = (Vec::new(), Vec::new());
            let own = pairs[position * PER_REQUEST..].iter().take(PER_REQUEST);
            for (number, (payer, payee)) in (first..).zip(own) {
                let (payer, order) = (&self.accounts[*payer], Order::new(&mut rng, number));
                let body = self.body(payer, *payee, &order);
                match &payer.key {
                    Some(key) => signed.push(body.sign(key)),
                    None => in_custody.push(body),
                }
            }
            signed.extend(in_custody.chunks(BATCH_MAX).flat_map(|it| self.sign_once(it, &mut rng)));
            Ok(PreparedRequest::of(&signed))
        })?;
        self.signed += count;
        Ok(requests)
    }

    fn body(&self, payer: &Account, (to, ledger): Payee, order: &Order) -> TransactionBody {
        let (token, from, reference) = (self.token, payer.wallet, String::new());
        let parties = payer.key.is_none().then(|| Operation::Parties { users: vec![payer.user] });
        let author = if parties.is_some() { self.operator.1 } else { payer.user };
        let locate = ledger.map(|ledger| Operation::Locate { wallet: to, ledger });
        let payment = u32::from(parties.is_some()) + u32::from(locate.is_some());
        let transfer = Operation::Transfer { token, from, to, amount: AMOUNT, reference };
        let builder = TransactionBuilder::new(self.chain, author)
            .operations(parties.into_iter().chain(locate).chain([transfer]));
        order.identify_at(payment, builder).valid_for(VALID_FOR).body_with_salt(0)
    }

    /// Signs a batch for the custodian and for the payers, who have its key.
    fn sign_once(
        &self,
        bodies: &[TransactionBody],
        rng: &mut ChaCha8Rng,
    ) -> Vec<SignedTransaction> {
        let bodies =
            bodies.iter().map(|it| TransactionBody { version: protocol::SECOND, ..it.clone() });
        let bodies = Vec::from_iter(bodies);
        let mut leaves = Vec::from_iter(bodies.iter().map(|body| (body.id(), [0; 32])));
        leaves.iter_mut().for_each(|(_, blinding)| rng.fill_bytes(blinding));
        let Some((id, _)) = leaves.first() else { return Vec::new() };
        // A single order has no path.
        let (digest, paths) = batch_signature::tree(&leaves).unwrap_or((id.0, Vec::new()));
        let (signature, mut paths) = (self.operator.0.sign(&digest), paths.into_iter());
        let signed = |body| {
            let first = KeySignature { key: 0, assertion: paths.next().map(Box::new), signature };
            SignedTransaction { body, signatures: vec![first, KeySignature::new(1, signature)] }
        };
        bodies.into_iter().map(signed).collect()
    }

    /// Checks the fees and the balances of the first accounts.
    pub fn check(&self, client: &Client) -> CliResult {
        let fees = (self.fee.receiver, self.signed as u128 * self.fee_of_order());
        let accounts = self.accounts.iter().take(CHECKED_MAX).map(|it| (it.wallet, it.balance));
        accounts.chain([fees]).try_for_each(|(wallet, it)| accounts::check(client, wallet, it))
    }
}
