//! Parsers for command-line arguments: payment legs, conditions, role grants, intervals and rates.
//! Each is parsed as text first; names and decimals are then resolved against the ledger.

use crate::context::Session;
use crate::error::{CliError, CliResult};
use crate::output::text::{parse_duration, parse_time};
use crate::parse::{ArgError, millis, parse_amount};
use kanjo_api::TokenView;
use kanjo_client::Subject;
use kanjo_types::money::{Condition, Grant, Leg, OnInsufficientFunds, Recurrence, Role};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::{Amount, Hash, WalletId};

/// An unresolved payment leg: `FROM pays AMOUNT SYMBOL to TO [for REFERENCE]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LegArg {
    from: String,
    amount: String,
    symbol: String,
    to: String,
    reference: String,
}

/// Parses a payment leg.
pub fn parse_leg(text: &str) -> Result<LegArg, ArgError> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let (payment, reference) = match words.as_slice() {
        [_, _, _, _, _, _] => (words.as_slice(), String::new()),
        [_, _, _, _, _, _, what_for, reference @ ..]
            if what_for.eq_ignore_ascii_case("for") && !reference.is_empty() =>
        {
            (words.split_at_checked(6).ok_or(ArgError::Leg)?.0, reference.join(" "))
        }
        _ => return Err(ArgError::Leg),
    };
    match payment {
        [from, pays, amount, symbol, to, receiver]
            if pays.eq_ignore_ascii_case("pays") && to.eq_ignore_ascii_case("to") =>
        {
            Ok(LegArg {
                from: (*from).to_owned(),
                amount: (*amount).to_owned(),
                symbol: (*symbol).to_owned(),
                to: (*receiver).to_owned(),
                reference,
            })
        }
        _ => Err(ArgError::Leg),
    }
}

impl LegArg {
    /// Resolves names to ids and the amount to smallest units.
    pub fn resolve(&self, session: &Session) -> CliResult<Leg> {
        let token = session.token(&self.symbol)?;
        Ok(Leg {
            token: token.id,
            from: session.book.wallet(&self.from)?,
            to: session.book.wallet(&self.to)?,
            amount: parse_amount(&self.amount, token.decimals)?,
            reference: self.reference.clone(),
        })
    }
}

/// An unresolved part of a split: `WALLET=PORTION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartArg {
    to: String,
    portion: PortionArg,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PortionArg {
    /// An amount in tokens, which needs the token's decimals.
    Amount(String),
    Relative(Portion),
}

/// Parses a part of a split: `shop=4.50`, `shop=2.5%`, `shop=1/3` or `shop=remainder`.
pub fn parse_part(text: &str) -> Result<PartArg, ArgError> {
    let (to, portion) = text.split_once('=').ok_or(ArgError::Part)?;
    let (to, portion) = (to.trim().to_owned(), portion.trim());
    let share = |numerator: Option<u32>, denominator: Option<u32>| {
        let valid = numerator.zip(denominator).filter(|(part, whole)| (1..=*whole).contains(part));
        let (numerator, denominator) = valid.ok_or(ArgError::Part)?;
        Ok(PortionArg::Relative(Portion::Share { numerator, denominator }))
    };
    let portion = if portion == "remainder" {
        PortionArg::Relative(Portion::Remainder)
    } else if let Some((numerator, denominator)) = portion.split_once('/') {
        share(numerator.parse().ok(), denominator.parse().ok())?
    } else if let Ok(ppm) = parse_rate(portion) {
        // Signers see the fraction, so 2.5% is 25/1000.
        let unit = [10_000, 1_000, 100, 10].into_iter().find(|it| ppm % it == 0).unwrap_or(1);
        share(Some(ppm / unit), Some(1_000_000 / unit))?
    } else if portion.ends_with(|last: char| last.is_ascii_digit()) {
        PortionArg::Amount(portion.to_owned())
    } else {
        return Err(ArgError::Part);
    };
    Ok(PartArg { to, portion })
}

impl PartArg {
    /// Resolves the name to an id, and an amount to smallest units.
    pub fn resolve(&self, session: &Session, decimals: u8) -> CliResult<SplitPart> {
        let portion = match &self.portion {
            PortionArg::Amount(text) => Portion::Amount(parse_amount(text, decimals)?),
            PortionArg::Relative(portion) => *portion,
        };
        Ok(SplitPart { to: session.book.wallet(&self.to)?, portion })
    }
}

/// An unresolved condition, such as `[WALLET] balance>=AMOUNT [SYMBOL]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConditionArg {
    wallet: Option<String>,
    what: ConditionKind,
    symbol: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ConditionKind {
    AtLeast(String),
    AtMost(String),
    State(Hash),
    Approved,
    NotBefore(u64),
    NotAfter(u64),
}

/// Parses a condition.
pub fn parse_condition(text: &str) -> Result<ConditionArg, ArgError> {
    // Remove spaces around operators, so that "balance >= 5" parses like "balance>=5".
    let mut normalized = text.to_owned();
    for sign in [">=", "<=", "="] {
        for spaced in [format!(" {sign} "), format!(" {sign}"), format!("{sign} ")] {
            normalized = normalized.replace(&spaced, sign);
        }
    }
    let words: Vec<&str> = normalized.split_whitespace().collect();
    let kinds: Vec<Option<ConditionKind>> = words.iter().map(|word| condition_kind(word)).collect();
    let at = kinds.iter().position(Option::is_some).ok_or(ArgError::Condition)?;
    let what = kinds.into_iter().nth(at).flatten().ok_or(ArgError::Condition)?;
    let (before, after) = words.split_at_checked(at).ok_or(ArgError::Condition)?;
    let one = |words: &[&str]| -> Result<Option<String>, ArgError> {
        match words {
            [] => Ok(None),
            [word] => Ok(Some((*word).to_owned())),
            _ => Err(ArgError::Condition),
        }
    };
    let (wallet, symbol) = (one(before)?, one(after.get(1..).unwrap_or_default())?);
    let is_time = matches!(what, ConditionKind::NotBefore(_) | ConditionKind::NotAfter(_));
    if is_time && (wallet.is_some() || symbol.is_some()) {
        return Err(ArgError::Condition);
    }
    Ok(ConditionArg { wallet, what, symbol })
}

fn condition_kind(word: &str) -> Option<ConditionKind> {
    let after = |start: &str| word.strip_prefix(start);
    if word == "approved" {
        return Some(ConditionKind::Approved);
    }
    if let Some(amount) = after("balance>=") {
        return Some(ConditionKind::AtLeast(amount.to_owned()));
    }
    if let Some(amount) = after("balance<=") {
        return Some(ConditionKind::AtMost(amount.to_owned()));
    }
    if let Some(state) = after("state=") {
        return state.parse().ok().map(ConditionKind::State);
    }
    if let Some(time) = after("time>=") {
        return parse_time(time).ok().map(ConditionKind::NotBefore);
    }
    after("time<=").and_then(|time| parse_time(time).ok()).map(ConditionKind::NotAfter)
}

impl ConditionArg {
    /// Resolves names to ids and amounts to smallest units. An omitted wallet or token is taken
    /// from `payment_defaults`, if given.
    pub fn resolve(
        &self,
        session: &Session,
        payment_defaults: Option<(WalletId, &TokenView)>,
    ) -> CliResult<Condition> {
        match &self.what {
            ConditionKind::NotBefore(time_ms) => {
                return Ok(Condition::NotBefore { time_ms: *time_ms });
            }
            ConditionKind::NotAfter(time_ms) => {
                return Ok(Condition::NotAfter { time_ms: *time_ms });
            }
            _ => {}
        }
        let wallet = match (&self.wallet, payment_defaults) {
            (Some(wallet), _) => session.book.wallet(wallet)?,
            (None, Some((wallet, _))) => wallet,
            (None, None) => return Err(CliError::usage("the condition must begin with a wallet")),
        };
        let named;
        let token = match (&self.symbol, payment_defaults) {
            (Some(symbol), _) => {
                named = session.token(symbol)?;
                &named
            }
            (None, Some((_, token))) => token,
            (None, None) => {
                return Err(CliError::usage("the condition must end with a token symbol"));
            }
        };
        let (token, decimals) = (token.id, token.decimals);
        Ok(match &self.what {
            ConditionKind::AtLeast(text) => Condition::BalanceAtLeast {
                wallet,
                token,
                amount: parse_amount_or_zero(text, decimals)?,
            },
            ConditionKind::AtMost(text) => Condition::BalanceAtMost {
                wallet,
                token,
                amount: parse_amount_or_zero(text, decimals)?,
            },
            ConditionKind::State(state) => Condition::StateIs { wallet, token, state: *state },
            _ => Condition::Approved { wallet, token },
        })
    }
}

/// Parses an amount given in tokens. Zero is allowed.
pub fn parse_amount_or_zero(text: &str, decimals: u8) -> CliResult<Amount> {
    Amount::parse_decimal(text, decimals).map_err(|error| CliError::new("bad_amount", error))
}

/// An unresolved role grant: `ROLE=USER,USER:THRESHOLD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantArg {
    role: Role,
    holders: HoldersArg,
}

/// An unresolved list of role holders: `USER,USER:THRESHOLD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HoldersArg {
    users: Vec<String>,
    threshold: u8,
}

/// Parses the grant of a token role.
pub fn parse_grant(text: &str) -> Result<GrantArg, ArgError> {
    let (role, holders) = text.split_once('=').ok_or(ArgError::Grant)?;
    Ok(GrantArg {
        role: parse_role(role.trim()).ok_or(ArgError::Grant)?,
        holders: parse_holders(holders).map_err(|_| ArgError::Grant)?,
    })
}

/// Parses the name of a token role.
pub fn parse_role(text: &str) -> Option<Role> {
    Role::TOKEN_ROLES.into_iter().find(|role| role.name() == text)
}

/// Parses a list of holders. The threshold defaults to 1.
pub fn parse_holders(text: &str) -> Result<HoldersArg, ArgError> {
    let (users, threshold) = match text.rsplit_once(':') {
        Some((users, threshold)) => {
            (users, threshold.trim().parse().map_err(|_| ArgError::Holders)?)
        }
        None => (text, 1),
    };
    let users: Vec<String> = users.split(',').map(|user| user.trim().to_owned()).collect();
    if threshold == 0 || usize::from(threshold) > users.len() || users.iter().any(String::is_empty)
    {
        return Err(ArgError::Holders);
    }
    Ok(HoldersArg { users, threshold })
}

impl HoldersArg {
    /// Resolves the holders to sorted user ids. Duplicates are a usage error.
    pub fn resolve(&self, session: &Session, role: Role) -> CliResult<Grant> {
        let mut holders =
            self.users.iter().map(|user| session.book.user(user)).collect::<CliResult<Vec<_>>>()?;
        holders.sort_unstable();
        if holders.is_sorted_by(|a, b| a < b) {
            return Ok(Grant { role, holders, threshold: self.threshold });
        }
        Err(CliError::usage(format!("a holder is named twice: {}", self.users.join(", "))))
    }
}

impl GrantArg {
    /// Resolves the holders to user ids.
    pub fn resolve(&self, session: &Session) -> CliResult<Grant> {
        self.holders.resolve(session, self.role)
    }
}

/// Resolves several grants and sorts them by role, as the ledger requires.
pub fn resolve_grants(session: &Session, grants: &[GrantArg]) -> CliResult<Vec<Grant>> {
    let mut grants =
        grants.iter().map(|grant| grant.resolve(session)).collect::<CliResult<Vec<_>>>()?;
    grants.sort_by_key(|grant| grant.role);
    Ok(grants)
}

/// Parses a recurrence: a duration, `1month` or `3months`.
pub fn parse_recurrence(text: &str) -> Result<Recurrence, ArgError> {
    if let Some(count) = text.strip_suffix("months").or_else(|| text.strip_suffix("month")) {
        return count.parse().map(Recurrence::Months).map_err(|_| ArgError::Recurrence);
    }
    let length = parse_duration(text).map_err(|_| ArgError::Recurrence)?;
    Ok(Recurrence::Milliseconds(millis(length)))
}

/// Parses the behaviour of a scheduled payment that cannot be made: `skip`, `stop`, `wait`,
/// `wait:5` or `retry:1h:3`.
pub fn parse_on_insufficient_funds(text: &str) -> Result<OnInsufficientFunds, ArgError> {
    match text {
        "skip" => Ok(OnInsufficientFunds::Skip),
        "stop" => Ok(OnInsufficientFunds::Stop),
        "wait" => Ok(OnInsufficientFunds::Wait { priority: 0 }),
        _ if text.starts_with("wait:") => {
            let priority = text.strip_prefix("wait:").and_then(|number| number.parse().ok());
            priority
                .map(|priority| OnInsufficientFunds::Wait { priority })
                .ok_or(ArgError::OnInsufficientFunds)
        }
        _ => {
            let rest = text.strip_prefix("retry:").ok_or(ArgError::OnInsufficientFunds)?;
            let (after, times) = rest.split_once(':').ok_or(ArgError::OnInsufficientFunds)?;
            let after = parse_duration(after).map_err(|_| ArgError::OnInsufficientFunds)?;
            Ok(OnInsufficientFunds::Retry {
                after_ms: millis(after),
                times: times.parse().map_err(|_| ArgError::OnInsufficientFunds)?,
            })
        }
    }
}

/// Parses an annual rate in percent, such as `2.5%`, into parts per million.
pub fn parse_rate(text: &str) -> Result<u32, ArgError> {
    let number = text.trim().strip_suffix('%').ok_or(ArgError::Rate)?.trim_end();
    let ppm = Amount::parse_decimal(number, 4).map_err(|_| ArgError::Rate)?;
    u32::try_from(ppm.0).ok().filter(|ppm| *ppm > 0).ok_or(ArgError::Rate)
}

/// Resolves the subject of a listing: a wallet, user or token, by name, symbol or id. `user_first`
/// decides between a user and a wallet with the same name.
pub fn resolve_subject(session: &Session, text: &str, user_first: bool) -> CliResult<Subject> {
    let user = || session.book.users.get(text).copied().map(Subject::User);
    let wallet = || session.book.wallets.get(text).copied().map(Subject::Wallet);
    let named = if user_first { user().or_else(wallet) } else { wallet().or_else(user) };
    if let Some(named) = named {
        return Ok(named);
    }
    if text.starts_with("kju1") {
        return Ok(Subject::User(session.book.user(text)?));
    }
    if text.starts_with("kjw1") {
        return Ok(Subject::Wallet(session.book.wallet(text)?));
    }
    session.token(text).map(|token| Subject::Token(token.id)).map_err(|_| {
        CliError::new("unknown_subject", format!("'{text}' is not a known wallet, user or token"))
            .hint("list the tokens with 'kanjo token list', or name an id with 'kanjo wallet name'")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn legs_are_parsed_from_sentences() {
        let leg = parse_leg("alice pays 12.50 JPY to bob").expect("fine");
        let parts = [&leg.from, &leg.amount, &leg.symbol, &leg.to, &leg.reference];
        assert_eq!(parts, ["alice", "12.50", "JPY", "bob", ""]);
        let leg = parse_leg("alice Pays 1 JPY To bob for invoice 7, part 2").expect("fine");
        assert_eq!(leg.reference, "invoice 7, part 2");
        for bad in [
            "",
            "alice pays 1 to bob",
            "alice pays 1 JPY bob",
            "alice pays 1 JPY to",
            "alice pays 1 JPY to bob cleo",
            "alice pays 1 JPY to bob for",
            "a b c d e f",
        ] {
            assert!(parse_leg(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn parts_are_amounts_exact_shares_or_the_remainder() {
        let portion = |text: &str| parse_part(&format!("shop={text}")).map(|part| part.portion);
        for (text, numerator, denominator) in
            [("10%", 10, 100), ("2.5%", 25, 1_000), ("0.0001%", 1, 1_000_000), ("1/3", 1, 3)]
        {
            let share = Portion::Share { numerator, denominator };
            assert_eq!(portion(text), Ok(PortionArg::Relative(share)));
        }
        assert_eq!(portion("4.50"), Ok(PortionArg::Amount("4.50".to_owned())));
        assert_eq!(portion("remainder"), Ok(PortionArg::Relative(Portion::Remainder)));
        for bad in ["", "0%", "101%", "0.00001%", "4/3", "1/0", "0/3", "1.5/3", "half"] {
            assert_eq!(portion(bad), Err(ArgError::Part), "{bad}");
        }
    }

    #[test]
    fn conditions_are_read_with_and_without_wallet_and_token() {
        let at_least = |wallet: Option<&str>, symbol: Option<&str>| ConditionArg {
            wallet: wallet.map(str::to_owned),
            what: ConditionKind::AtLeast("100".to_owned()),
            symbol: symbol.map(str::to_owned),
        };
        assert_eq!(parse_condition("balance>=100"), Ok(at_least(None, None)));
        assert_eq!(parse_condition("balance >= 100 JPY"), Ok(at_least(None, Some("JPY"))));
        assert_eq!(
            parse_condition("alice balance>=100 JPY"),
            Ok(at_least(Some("alice"), Some("JPY")))
        );
        let kind = |text: &str| parse_condition(text).expect("fine").what;
        assert_eq!(kind("bob approved JPY"), ConditionKind::Approved);
        assert_eq!(kind("time<=1970-01-01T00:00:01Z"), ConditionKind::NotAfter(1_000));
        let state = format!("state={}", "ab".repeat(32));
        assert_eq!(kind(&state), ConditionKind::State(Hash([0xab; 32])));
        for bad in [
            "",
            "balance>100",
            "alice",
            "a b balance>=1",
            "balance>=1 JPY VSM",
            "state=12",
            "time>=tomorrow",
            "alice time>=1970-01-01T00:00:01Z",
        ] {
            assert!(parse_condition(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn grants_parse_role_holders_and_threshold() {
        let grant = parse_grant("freezer=alice, bob:2").expect("fine");
        assert_eq!((grant.role, grant.holders.threshold), (Role::Freezer, 2));
        assert_eq!(grant.holders.users, ["alice", "bob"]);
        assert_eq!(parse_grant("issuer=alice").expect("fine").holders.threshold, 1);
        for bad in ["", "freezer", "freezer=", "king=alice", "freezer=a,b:3", "freezer=a:0"] {
            assert!(parse_grant(bad).is_err(), "{bad}");
        }
        assert!(parse_grant("guardian=alice").is_err(), "guardian is not a token role");
    }

    #[test]
    fn intervals_retries_and_rates() {
        assert_eq!(parse_recurrence("1month"), Ok(Recurrence::Months(1)));
        assert_eq!(parse_recurrence("3months"), Ok(Recurrence::Months(3)));
        assert_eq!(parse_recurrence("7d"), Ok(Recurrence::Milliseconds(604_800_000)));
        assert!(parse_recurrence("month").is_err());
        assert_eq!(parse_on_insufficient_funds("skip"), Ok(OnInsufficientFunds::Skip));
        let retry = OnInsufficientFunds::Retry { after_ms: 3_600_000, times: 3 };
        assert_eq!(parse_on_insufficient_funds("retry:1h:3"), Ok(retry));
        assert_eq!(
            parse_on_insufficient_funds("wait:5"),
            Ok(OnInsufficientFunds::Wait { priority: 5 })
        );
        assert!(
            parse_on_insufficient_funds("retry:1h").is_err()
                && parse_on_insufficient_funds("wait:256").is_err()
        );
        assert_eq!(parse_rate("2.5%"), Ok(25_000));
        assert_eq!(parse_rate("0.0001%"), Ok(1));
        for bad in ["2.5", "%", "0%", "0.00001%", "-1%"] {
            assert!(parse_rate(bad).is_err(), "{bad}");
        }
    }
}
