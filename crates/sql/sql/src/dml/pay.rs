//! Payments: `SELECT kanjo.pay(from, to, token, amount [, reference]) [FROM …]`. The money moves at
//! commit, atomically with the transaction's row changes.
//!
//! # Invariants
//! - The function that names resolve to only fails. [`check_statement`] replaces it with the one
//!   that pays, on top of the whole query, so there is exactly one payment for each result row.
//! - A view cannot name it, and a default never runs it: a reader or writer of another user's
//!   relation must not pay without having said so.
//! - An amount is never rounded.

use super::Store;
use crate::error::{Result, SqlError, code};
use crate::values;
use kanjo_sql_engine::bound::{Action, ColumnId, Expr, ExprKind, Node, Statement, StatementKind};
use kanjo_sql_types::function::{Call, Function, ScalarFn};
use kanjo_sql_types::{Datum, Type};
use kanjo_types::{Amount, Operation, WalletId};
use std::sync::LazyLock;

/// The name of the function.
pub(crate) const PAY: &str = "kanjo.pay";

static PAYING: LazyLock<Function> = LazyLock::new(|| overload(Type::TEXT, pay));

fn overload(token: Type, body: ScalarFn) -> Function {
    let params = [Type::TEXT, Type::TEXT, token, Type::NUMERIC, Type::TEXT];
    let names = &["from_wallet", "to_wallet", "token", "amount", "reference"];
    let function = Function::scalar(PAY, &params, Type::INT8, body).named(names);
    function.with_defaults(&[""]).accepts_null().volatile()
}

pub(super) fn functions() -> [Function; 2] {
    [Type::TEXT, Type::INT8].map(|token| overload(token, |_| Err(misplaced())))
}

fn misplaced() -> SqlError {
    let message = "kanjo.pay is supported only as the one item of a select list, without DISTINCT or sorting by it";
    SqlError::not_supported(message)
}

fn is_payment(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { function, .. } if function.name == PAY)
}

/// Refuses the functions of the schema `kanjo` in a default or generated column, where they would
/// act with the privileges of whoever writes the row.
pub(crate) fn check_stored(expr: &Expr) -> Result<()> {
    let mut found = None;
    expr.walk(&mut |expr| match &expr.kind {
        ExprKind::Call { function, .. } if function.name.starts_with("kanjo.") => {
            found = Some(function.name)
        }
        _ => {}
    });
    found.map_or(Ok(()), |name| {
        Err(SqlError::not_supported(format!("{name} is not supported in the value of a column")))
    })
}

fn check_new_rows(node: &Node) -> Result<()> {
    if let Node::Modify(modify) = node {
        let rows = modify.actions.iter().flat_map(|(_, action)| match action {
            Action::Insert(row, conflict) => {
                [Some(row), conflict.as_ref().and_then(|it| it.update.as_ref())]
            }
            Action::Update(row) => [Some(row), None],
            Action::Delete | Action::Nothing => [None, None],
        });
        rows.flatten().flat_map(|row| &row.steps).try_for_each(|(_, expr)| check_stored(expr))?;
    }
    node.parts().0.into_iter().try_for_each(check_new_rows)
}

/// Enables the payments of a bound statement, and returns whether it makes any.
pub(crate) fn check_statement(statement: &mut Statement) -> Result<bool> {
    if statement.writes {
        check_new_rows(&statement.query.root)?;
    }
    if !statement.dependencies.functions.iter().any(|function| function.name == PAY) {
        return Ok(false);
    }
    let (StatementKind::Select, &[result]) = (statement.kind, &statement.query.columns[..]) else {
        return Err(misplaced());
    };
    let mut root = std::mem::replace(&mut statement.query.root, Node::unit());
    let mut call = take_call(&mut root, result).ok_or_else(misplaced)?;
    let mut is_misplaced = false;
    let mut inspect = |expr: &Expr| {
        is_misplaced |=
            is_payment(expr) || matches!(expr.kind, ExprKind::Column(id) if id == result);
    };
    root.walk_expressions(&mut inspect);
    call.operands().into_iter().for_each(|argument| argument.walk(&mut inspect));
    let (ExprKind::Call { function, .. }, false) = (&mut call.kind, is_misplaced) else {
        return Err(misplaced());
    };
    *function = &PAYING;
    // The arguments may read common table expressions.
    let mut top = &mut root;
    while let Node::With { body, .. } = top {
        top = body;
    }
    let input = Box::new(std::mem::replace(top, Node::unit()));
    *top = Node::Project { input, columns: vec![(result, call)] };
    statement.query.root = root;
    statement.writes = true;
    Ok(true)
}

/// Removes the payment that defines a column, if nothing but sorting and limits lie above it.
fn take_call(node: &mut Node, id: ColumnId) -> Option<Expr> {
    match node {
        Node::With { body: input, .. } | Node::Sort { input, .. } | Node::Limit { input, .. } => {
            take_call(input, id)
        }
        Node::Project { input, columns } => {
            match columns.iter().position(|(column, _)| *column == id) {
                Some(position) => Some(columns.remove(position).1).filter(is_payment),
                None => take_call(input, id),
            }
        }
        _ => None,
    }
}

/// Adds a payment to the transaction, and returns its number within that.
fn pay(call: &Call<'_>) -> Result<Datum> {
    let store = Store::of(call.env)?;
    store.context.check_writable(PAY)?;
    let names = ["the paying wallet", "the receiving wallet", "the token", "the amount"];
    if let Some((_, name)) = (0..).zip(names).find(|(index, _)| call.is_null(*index)) {
        return Err(SqlError::new("22004", format!("kanjo.pay: {name} is null")));
    }
    let wallet = |index| {
        let text = call.text(index)?;
        let invalid =
            |error| SqlError::new(code::BAD_TEXT, format!("kanjo.pay: wallet '{text}': {error}"));
        text.parse::<WalletId>().map_err(invalid)
    };
    let (from, to) = (wallet(0)?, wallet(1)?);
    let Some(token) = store.token(&values::scalar_value(call.arg(2)?, false)?)? else {
        let name = call
            .int(2)
            .map_or_else(|_| call.text(2).map(str::to_owned), |number| Ok(number.to_string()))?;
        let message = format!("kanjo.pay: token '{name}' does not exist");
        return Err(SqlError::new("42704", message).hint("SELECT id, symbol FROM kanjo.tokens"));
    };
    let (given, decimals) = (call.numeric(3)?, token.decimals);
    let Some(units) = given.to_scaled(decimals.into()).filter(|units| *units > 0) else {
        let message = format!(
            "kanjo.pay: invalid amount {given}: it must be positive, with at most {decimals} decimal places"
        );
        return Err(SqlError::new(code::BAD_VALUE, message));
    };
    let (amount, reference) = (
        Amount(units.unsigned_abs()),
        call.optional(4, Call::text)?.unwrap_or_default().to_owned(),
    );
    store.context.with_writes(|writes| {
        writes.pay(Operation::Transfer { token: token.id, from, to, amount, reference })?;
        Ok(Datum::Int(i64::try_from(writes.payments()).unwrap_or(i64::MAX)))
    })
}
