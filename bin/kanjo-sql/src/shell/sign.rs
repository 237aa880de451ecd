//! `kanjo sql --sign-with`: the SQL server plans the statements and the client signs, so the key
//! never leaves this machine.

use kanjo::context::Context;
use kanjo::error::{CliError, CliResult};
use kanjo::output::describe::{Labels, operation_text};
use kanjo::output::text::{bold, dim, note, utc};
use kanjo::say;
use kanjo::sql::KeyArg;
use kanjo::submit;
use kanjo_api::sql::{AUTHORIZATION_MS_MAX, SqlPlan, SqlPlanRequest};
use kanjo_types::{Access, ChainId, UserId};
use serde_json::json;
use std::io::{BufRead as _, IsTerminal as _};

/// Has the SQL server plan `statements`, displays the resulting transaction, signs it locally and
/// submits it. Asks for confirmation unless `confirmed` is set.
pub fn sign(ctx: &Context, key: &str, statements: &[String], confirmed: bool) -> CliResult {
    let KeyArg { key, user } = key.parse().map_err(CliError::usage)?;
    let file = ctx.key(&key)?;
    let session = ctx.session()?;
    let (client, chain) = (&session.client, session.status.chain);
    let derived = || UserId::derive(chain, &Access::Single(file.public()), 0);
    let user = user.unwrap_or_else(derived);
    let key = ctx.unlock(&file)?;
    let request = SqlPlanRequest { user, sql: statements.join(";\n"), authorization: None };
    let valid_until_ms = kanjo_client::now_ms() + AUTHORIZATION_MS_MAX / 2;
    let plan = client.plan_sql(&request.signed(chain, valid_until_ms, &[&key]))?;
    let words = check_plan(&plan, chain, user, &Labels::of(&session))?;
    if !ctx.json {
        say!("{}", bold("To be signed"));
        say!("  author  {}", plan.body.author);
        say!("  until   {}", utc(plan.body.valid_until_ms));
        for line in &words {
            say!("  {line}");
        }
        say!("  digest  {}", plan.body.id());
    }
    if !confirmed {
        confirm()?;
    }
    let sent = submit(client, &plan.body.sign(&key))?;
    let json = json!({ "signed": words, "results": plan.results, "sent": sent });
    ctx.output(&json, || {
        plan.results.iter().for_each(|result| say!("{result}"));
        say!("{}", dim(&sent.summary()));
    })
}

/// Validates a plan and describes its transaction. The description is derived locally from the
/// body; the server's own text is not trusted.
fn check_plan(
    plan: &SqlPlan,
    chain: ChainId,
    user: UserId,
    labels: &Labels<'_>,
) -> CliResult<Vec<String>> {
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
    kanjo_sql::summarize(body, &plan.records, &|operation| operation_text(operation, labels))
        .map_err(|error| CliError::new("invalid_plan", error))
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
