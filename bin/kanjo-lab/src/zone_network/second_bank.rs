//! A second bank in a network's financial zone, for the demo and for tests.

use super::setup::{DEPOSIT_TOKEN, ISSUER};
use super::{Zone, ZoneNetwork};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::home::OPERATOR;
use kanjo_cli_operate::init::development_key;
use kanjo_client::zones::{CONTRACTS_DEFAULT, MIRROR_WALLETS_DEFAULT};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Access, Amount, Operation, Policy, TokenId, UserId, WalletId};

/// The user who issues the second bank's token, and its settlement wallet.
pub const SECOND_ISSUER: &str = "bank-b";
/// The second bank's deposit token, BJPY, in the financial zone.
pub const SECOND_TOKEN: TokenId = TokenId(2);
/// Its mirror in the business zone.
pub const SECOND_MIRROR_TOKEN: TokenId = TokenId(3);
/// The settlement token, CBJPY, which the operator issues as a central bank would.
pub const SETTLEMENT_TOKEN: TokenId = TokenId(3);
/// What each bank holds of it at first, which is also the most that it lets the other one owe.
pub const RESERVES: Amount = Amount(100_000);

impl ZoneNetwork {
    /// Adds a second bank to a new network, mirrors its token in `business`, and has both banks
    /// agree on netting. It has the first bank's rules, but no fee and no bank link.
    ///
    /// # Errors
    /// Fails if a transaction does, for example because the bank exists.
    pub fn add_second_bank(&self, business: &Zone) -> CliResult {
        let (financial, pair) = (&self.financial, self.pair(business));
        let access = Access::Single(development_key(&self.home, SECOND_ISSUER)?.public());
        let owner = UserId::derive(pair.financial, &access, 0);
        let wallet = Some(WalletId::derive(pair.financial, owner, 0));
        let book = self
            .home
            .update_book(pair.financial, |it| it.add_account(SECOND_ISSUER, owner, wallet))?;
        let open = vec![
            Operation::CreateUser { access, number: 0 },
            Operation::CreateWallet { owner, number: 0 },
        ];
        self.submit(financial, &[OPERATOR], open)?;
        let create = |symbol: &str, name: &str, issuer, policy| {
            Operation::CreateToken(CreateToken {
                symbol: symbol.to_owned(),
                name: name.to_owned(),
                decimals: 0,
                issuer,
                policy: Box::new(policy),
                grants: Vec::new(),
            })
        };
        let (symbol, name) = ("BJPY", "Yen deposit at bank B");
        let policy = Policy { fee: None, ..financial.client()?.token(DEPOSIT_TOKEN)?.policy };
        let custody =
            pair.allow_contracts(SECOND_TOKEN, book.wallet(SECOND_ISSUER)?, CONTRACTS_DEFAULT);
        let token =
            vec![create(symbol, name, owner, policy), pair.allow(SECOND_TOKEN, true), custody];
        self.submit(financial, &[SECOND_ISSUER], token)?;
        let mirror = pair.mirror_token(SECOND_TOKEN, symbol, name, 0, MIRROR_WALLETS_DEFAULT);
        self.submit(business, &[OPERATOR], vec![mirror])?;
        let reserves = create("CBJPY", "Central bank yen", book.user(OPERATOR)?, Policy::default());
        self.submit(financial, &[OPERATOR], vec![reserves])?;
        for (bank, token, other) in
            [(ISSUER, DEPOSIT_TOKEN, SECOND_TOKEN), (SECOND_ISSUER, SECOND_TOKEN, DEPOSIT_TOKEN)]
        {
            let wallet = book.wallet(bank)?;
            let issue = Operation::Issue { token: SETTLEMENT_TOKEN, to: wallet, amount: RESERVES };
            let terms = InterbankTerms {
                enabled: true,
                limit: RESERVES,
                settlement_token: SETTLEMENT_TOKEN,
                wallet,
                mode: SettlementMode::Netting,
            };
            let agree = Operation::SetInterbankTerms { token, other, terms };
            self.submit(financial, &[bank, OPERATOR], vec![issue, agree])?;
        }
        Ok(())
    }
}
