//! `kanjo sql --sign-with`: the SQL server plans the statements and the client signs, so the key
//! never leaves this machine.
//!
//! The client cannot check that the plan is what the statements mean. It refuses kinds of operation
//! that they cannot produce, and leaves the rest to the user's review or to explicit options.

use clap::Args;
use kanjo_api::sql::{AUTHORIZATION_MS_MAX, SqlPlan, SqlPlanRequest};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, operation_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, note, utc};
use kanjo_cli_kit::say;
use kanjo_cli_kit::sql::KeyArg;
use kanjo_cli_kit::submit::{orders_of, submit};
use kanjo_custody::{self as custody, Kind, TokenAmount};
use kanjo_sql_engine::syntax::{self, SyntaxLimits};
use kanjo_types::{Access, Amount, ChainId, Operation, UserId};
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{BufRead as _, IsTerminal as _};

/// What may be signed without a review.
#[derive(Debug, Args)]
pub struct Consent {
    /// Sign without asking for confirmation. This trusts the node with the rows and definitions
    /// that the key may change, but not with payments or privileges.
    #[arg(long, requires = "sign_with")]
    yes: bool,
    /// With --yes, sign payments of up to this total in a token. Can be repeated.
    #[arg(long, value_name = "TOKEN=AMOUNT", requires = "yes", value_parser = custody::parse_limit)]
    pay_at_most: Vec<(String, String)>,
    /// With --yes, sign grants and changes of ownership.
    #[arg(long, requires = "yes")]
    allow_grants: bool,
}

/// Has the SQL server plan `statements`, displays the resulting transaction, signs it locally and
/// submits it. Asks for confirmation unless `consent` covers it.
pub fn sign(ctx: &Context, key: &str, statements: &[String], consent: &Consent) -> CliResult {
    let KeyArg { key, user } = key.parse().map_err(CliError::usage)?;
    let file = ctx.key(&key)?;
    let session = ctx.session()?;
    let (client, chain) = (&session.client, session.status.chain);
    let derived = || UserId::derive(chain, &Access::Single(file.public()), 0);
    // A mirror user's id does not follow from its key, and neither does one whose key was replaced.
    let named = session.book.users.get(file.name()).copied();
    let user = user.or(named).unwrap_or_else(derived);
    let key = ctx.unlock(&file)?;
    let sql = statements.join("\n;");
    let request = SqlPlanRequest { user, sql: sql.clone(), authorization: None };
    let valid_until_ms = kanjo_client::now_ms() + AUTHORIZATION_MS_MAX / 2;
    let plan = client.plan_sql(&request.signed(chain, valid_until_ms, &[&key]))?;
    check_plan(&plan, &sql, chain, user)?;
    // The server's own description is not trusted.
    let labels = Labels::of(&session);
    let words =
        kanjo_sql_server::summarize(&plan.body, &plan.records, &|it| operation_text(it, &labels))
            .map_err(|error| CliError::new("invalid_plan", error))?;
    if !ctx.json {
        say!("{}", bold("To be signed"));
        say!("  author  {}", plan.body.author);
        say!("  until   {}", utc(plan.body.valid_until_ms));
        for line in &words {
            say!("  {line}");
        }
        say!("  digest  {}", plan.body.id());
    }
    match consent.yes {
        true => consent.check(&plan.body.operations, &session)?,
        false => confirm()?,
    }
    let signed = plan.body.sign(&key);
    let sent = submit(client, &signed)?;
    let orders = orders_of(&signed.body, sent.id());
    let json = json!({ "signed": words, "results": plan.results, "sent": sent, "orders": orders });
    ctx.output(&json, || {
        plan.results.iter().for_each(|result| say!("{result}"));
        say!("{}", dim(&sent.summary()));
        for id in &orders {
            say!("Order {id} is accepted; the bank may still refuse.");
            ctx.suggest(&format!("zone order {id} --until delivered"));
        }
    })
}

/// Checks what can be checked of a plan without the user.
fn check_plan(plan: &SqlPlan, sql: &str, chain: ChainId, user: UserId) -> CliResult {
    let body = &plan.body;
    let invalid =
        |what: &str| CliError::new("invalid_plan", format!("not signed: the node's plan {what}"));
    if body.author != user || !body.parties().is_empty() {
        return Err(invalid("is for a different signer"));
    }
    if body.chain != chain {
        return Err(invalid("is for a different ledger"));
    }
    if plan.id != body.id() {
        return Err(invalid("has a digest that does not match its transaction"));
    }
    if let Some(kind) = custody::kinds(&body.operations).difference(&possible_kinds(sql)).next() {
        return Err(invalid(&format!(
            "has an operation that the statements cannot produce ({kind})"
        )));
    }
    Ok(())
}

/// Returns the kinds of operation that statements can produce, judging by their keywords.
fn possible_kinds(sql: &str) -> BTreeSet<Kind> {
    let mut kinds = BTreeSet::from([Kind::Write]);
    for statement in syntax::split(sql, &SyntaxLimits::default()).unwrap_or_default() {
        let mut parser = statement.parser();
        let defines = ["create", "alter", "drop", "comment"].map(|word| (word, Kind::Define));
        kinds.extend(parser.choose(&defines));
        kinds.extend(parser.choose(&[("grant", Kind::Grant), ("revoke", Kind::Grant)]));
        while !parser.is_at_end() {
            if parser.eat("pay_dated (") {
                kinds.extend([Kind::Pay, Kind::Other]);
                continue;
            }
            let found = parser.choose(&[
                ("pay (", Kind::Pay),
                ("pay_in_zone (", Kind::Pay),
                ("register_zone (", Kind::Other),
                ("revive_zone (", Kind::Other),
                ("allow_zone (", Kind::Other),
                ("mirror_token (", Kind::Other),
                ("bind (", Kind::Other),
                ("unbind (", Kind::Other),
                ("charge (", Kind::Other),
                ("recall (", Kind::Other),
                ("insert into", Kind::Write),
                ("merge into", Kind::Write),
                // `SELECT … INTO` creates a table.
                ("into", Kind::Define),
                ("owner to", Kind::Grant),
                ("authorization", Kind::Grant),
            ]);
            match found {
                Some(kind) => _ = kinds.insert(kind),
                None => _ = parser.advance(),
            }
        }
    }
    kinds
}

impl Consent {
    /// Checks that the options cover the operations that give away money or privileges.
    fn check(&self, operations: &[Operation], session: &Session) -> CliResult {
        let refuse = |what: String, option: &str| {
            let error = CliError::new("not_confirmed", format!("not signed: the plan {what}"));
            Err(error.hint(format!("review it without --yes, or allow it with {option}")))
        };
        if custody::kinds(operations).contains(&Kind::Other) {
            let message = "not signed: the plan has an operation that only a review can allow";
            return Err(CliError::new("not_confirmed", message).hint("review it without --yes"));
        }
        if custody::kinds(operations).contains(&Kind::Grant) && !self.allow_grants {
            return refuse("changes privileges or an owner".to_owned(), "--allow-grants");
        }
        for TokenAmount { token, amount } in custody::paid(operations) {
            let proven = session.proven.denomination(token)?;
            let limit = self.pay_at_most.iter().find(|(symbol, _)| *symbol == proven.symbol);
            let limit = limit.map(|(_, text)| Amount::parse_decimal(text, proven.decimals));
            if limit.transpose().map_err(CliError::usage)?.is_none_or(|limit| amount > limit) {
                let option = format!("--pay-at-most {}=AMOUNT", proven.symbol);
                return refuse(format!("pays more {} than is allowed", proven.symbol), &option);
            }
        }
        Ok(())
    }
}

fn confirm() -> CliResult {
    if !std::io::stdin().is_terminal() {
        return Err(CliError::new(
            "not_confirmed",
            "confirmation is required, but standard input is not a terminal",
        )
        .hint("add --yes to sign without confirmation"));
    }
    note("Sign this? Type yes:");
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    read.map_err(|error| CliError::new("not_confirmed", error))?;
    match answer.trim() {
        "yes" => Ok(()),
        _ => Err(CliError::new("not_confirmed", "not signed; nothing was submitted")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_client::TransactionBuilder;
    use kanjo_types::{TokenId, WalletId};

    #[test]
    fn a_payment_that_the_statements_do_not_make_is_refused() {
        let (chain, user) = (ChainId::default(), UserId([1; 16]));
        let (from, to) = (WalletId([2; 16]), WalletId([3; 16]));
        let reference = String::new();
        let theft =
            Operation::Transfer { token: TokenId(1), from, to, amount: Amount(5), reference };
        let body = TransactionBuilder::new(chain, user).operations(vec![theft]).body().unwrap();
        let (records, text, results) = (Vec::new(), Vec::new(), Vec::new());
        let plan = SqlPlan { id: body.id(), body, records, text, results };
        for sql in ["INSERT INTO t VALUES ('kanjo.pay(')", "GRANT SELECT ON pay TO bob -- pay()"] {
            let error = check_plan(&plan, sql, chain, user).unwrap_err();
            assert!(error.message.contains("cannot produce (pay)"), "{}", error.message);
        }
        assert!(
            check_plan(&plan, "SELECT kanjo.PAY /**/ (a, b, c, d) FROM t", chain, user).is_ok()
        );
    }

    #[test]
    fn only_some_statements_define_or_grant() {
        let kinds = |sql| Vec::from_iter(possible_kinds(sql));
        assert_eq!(kinds("UPDATE t SET owner = 'grant'"), [Kind::Write]);
        assert_eq!(kinds("WITH a AS (TABLE b) INSERT INTO t TABLE a"), [Kind::Write]);
        assert_eq!(kinds("SELECT * INTO copy FROM t"), [Kind::Write, Kind::Define]);
        assert_eq!(kinds("DROP TABLE t"), [Kind::Write, Kind::Define]);
        assert_eq!(kinds("ALTER TABLE t OWNER TO bob"), [Kind::Write, Kind::Define, Kind::Grant]);
    }
}
