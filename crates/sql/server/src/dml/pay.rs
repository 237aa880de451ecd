//! Payments: `SELECT kanjo.pay(from, to, token, amount, …) [FROM …]`. The money moves at
//! commit, atomically with the transaction's row changes. `kanjo.pay_dated`
//! and the [functions of zones](super::zones) follow the same rules.
//!
//! # Invariants
//! - The function that names resolve to only fails. [`check_statement`] replaces it with the one
//!   that pays, on top of the whole query, so there is exactly one payment for each result row.
//! - A view cannot name it, and a default never runs it: a reader or writer of another user's
//!   relation must not pay without having said so.
//! - An amount is never rounded.

use super::Store;
use crate::error::{Result, SqlError, code};
use crate::providers::values::ledger_date;
use crate::values;
use kanjo_sql_engine::bound::{Action, ColumnId, Expr, ExprKind, Node, Statement, StatementKind};
use kanjo_sql_types::function::{Body, Call, Function, ScalarFn};
use kanjo_sql_types::{Datum, Type};
use kanjo_types::idempotency::{IDEMPOTENCY_KEY_BYTES_MAX, is_valid_key};
use kanjo_types::record::TokenRecord;
use kanjo_types::{Amount, Date, Operation, UserId};
use std::fmt::Display;
use std::str::FromStr;
use std::sync::LazyLock;

const PAY: &str = "kanjo.pay";
const PAY_DATED: &str = "kanjo.pay_dated";

/// The name of the last parameter of the functions that move an amount.
pub(super) const KEY: &str = "idempotency_key";
/// Its default, which is not a valid key. NULL and the empty string are errors, because an
/// application that passes them believes that it is protected.
pub(super) const NO_KEY: &str = "no key";

/// The functions that add an operation to the transaction.
static ADDING: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let overloads = |token| {
        let (text, amount) = (Type::TEXT, Type::NUMERIC);
        let plain = &["from_wallet", "to_wallet", "token", "amount", "reference", KEY];
        let dated =
            &["from_wallet", "to_wallet", "token", "amount", "value_date", "reference", KEY];
        [
            define(PAY, plain, &[text, text, token, amount, text, text], pay),
            define(
                PAY_DATED,
                dated,
                &[text, text, token, amount, Type::DATE, text, text],
                pay_dated,
            ),
        ]
        .map(|function| function.with_defaults(&["", NO_KEY]))
    };
    [Type::TEXT, Type::INT8]
        .into_iter()
        .flat_map(overloads)
        .chain(super::zones::functions())
        .collect()
});

/// Defines an overload of a function that adds an operation and returns its number.
pub(super) fn define(
    name: &'static str,
    names: &'static [&'static str],
    params: &[Type],
    body: ScalarFn,
) -> Function {
    Function::scalar(name, params, Type::INT8, body).named(names).accepts_null().volatile()
}

pub(super) fn functions() -> impl Iterator<Item = Function> {
    let body = Body::Scalar(|_| Err(misplaced()));
    ADDING.iter().map(move |function| Function { body, ..function.clone() })
}

fn misplaced() -> SqlError {
    SqlError::not_supported(
        "kanjo.pay and the functions of zones are supported only as the one item of a select list, \
         without DISTINCT or sorting by it",
    )
}

/// Returns whether a function is `kanjo.pay`, one of its variants or one of zones.
pub(crate) fn adds_operation(function: &Function) -> bool {
    function.name.starts_with("kanjo.") && ADDING.iter().any(|it| it.name == function.name)
}

fn is_payment(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { function, .. } if adds_operation(function))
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
    if !statement.dependencies.functions.iter().any(|function| adds_operation(function)) {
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
    let is_same = |it: &&Function| it.name == function.name && it.params == function.params;
    *function = ADDING.iter().find(is_same).ok_or_else(misplaced)?;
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

/// Removes the payment that defines a column, if nothing but sorting, locks and limits lie above
/// it.
fn take_call(node: &mut Node, id: ColumnId) -> Option<Expr> {
    match node {
        Node::With { body: input, .. }
        | Node::Sort { input, .. }
        | Node::Lock { input, .. }
        | Node::Limit { input, .. } => take_call(input, id),
        Node::Project { input, columns } => {
            match columns.iter().position(|(column, _)| *column == id) {
                Some(position) => Some(columns.remove(position).1).filter(is_payment),
                None => take_call(input, id),
            }
        }
        _ => None,
    }
}

/// The arguments of a call that adds an operation.
pub(super) struct Arguments<'a> {
    name: &'static str,
    pub call: &'a Call<'a>,
    pub store: Store<'a>,
    /// The user who will sign.
    pub user: UserId,
}

impl<'a> Arguments<'a> {
    /// Checks that the session may write, and that the first `required` arguments are not null.
    pub(super) fn of(name: &'static str, call: &'a Call<'a>, required: usize) -> Result<Self> {
        let store = Store::of(call.env)?;
        let arguments = Self { name, call, store, user: store.context.check_writable(name)? };
        match (0..required).find(|index| call.is_null(*index)) {
            Some(index) => Err(arguments.error("22004", format!("argument {} is null", index + 1))),
            None => Ok(arguments),
        }
    }

    pub(super) fn error(&self, code: &'static str, message: String) -> SqlError {
        SqlError::new(code, format!("{}: {message}", self.name))
    }

    pub(super) fn id<T: FromStr<Err: Display>>(&self, index: usize, what: &str) -> Result<T> {
        let text = self.call.text(index)?;
        text.parse()
            .map_err(|error| self.error(code::BAD_TEXT, format!("{what} '{text}': {error}")))
    }

    /// Returns the token that an argument names by its symbol or number.
    pub(super) fn token(&self, index: usize) -> Result<TokenRecord> {
        let call = self.call;
        if let Some(token) = self.store.token(&values::scalar_value(call.arg(index)?, false)?)? {
            return Ok(token);
        }
        let text = |_| call.text(index).map(str::to_owned);
        let name = call.int(index).map_or_else(text, |number| Ok(number.to_string()))?;
        let error = self.error("42704", format!("token '{name}' does not exist"));
        Err(error.hint("SELECT id, symbol FROM kanjo.tokens"))
    }

    /// Converts a positive amount in the display units of `token`.
    pub(super) fn amount(&self, index: usize, token: &TokenRecord) -> Result<Amount> {
        let (given, decimals) = (self.call.numeric(index)?, token.decimals);
        let units = given.to_scaled(decimals.into()).filter(|units| *units > 0);
        units.map(|units| Amount(units.unsigned_abs())).ok_or_else(|| {
            let rule = format!("it must be positive, with at most {decimals} decimal places");
            self.error(code::BAD_VALUE, format!("invalid amount {given}: {rule}"))
        })
    }

    /// Adds an operation to the transaction, and returns its number within that.
    pub(super) fn add(&self, operation: Operation) -> Result<Datum> {
        self.add_dated(operation, None)
    }

    /// Gives the transaction the idempotency key in the last argument, if there is one.
    pub(super) fn use_key(&self) -> Result<()> {
        let key = self.call.optional(self.call.args.len() - 1, Call::text)?;
        let key = key.ok_or_else(|| self.error("22004", format!("{KEY} is null")))?;
        if key == NO_KEY {
            return Ok(());
        } else if !is_valid_key(key) {
            let rule = format!("1 to {IDEMPOTENCY_KEY_BYTES_MAX} visible ASCII characters");
            return Err(self.error(code::BAD_VALUE, format!("{KEY} must have {rule}")));
        }
        self.store.context.with_writes(|writes| {
            let first = writes.idempotency_key.get_or_insert_with(|| key.into());
            if **first == *key {
                return Ok(());
            }
            let message = format!("the transaction already has the idempotency key '{first}'");
            Err(self.error(code::BAD_VALUE, message).hint(
                "A key identifies a whole transaction. Give all its payments the same key, or \
                 make each in a transaction of its own.",
            ))
        })
    }

    fn add_dated(&self, operation: Operation, value_date: Option<Date>) -> Result<Datum> {
        self.store.context.with_writes(|writes| {
            writes.pay(operation, value_date)?;
            Ok(Datum::Int(i64::try_from(writes.payments()).unwrap_or(i64::MAX)))
        })
    }
}

/// Adds the payment whose wallets, token and amount are the first four arguments, and whose
/// reference and idempotency key are the last two.
fn add_payment(arguments: &Arguments<'_>, value_date: Option<Date>) -> Result<Datum> {
    let (from, to) = (arguments.id(0, "wallet")?, arguments.id(1, "wallet")?);
    let (call, token) = (arguments.call, arguments.token(2)?);
    let (amount, token) = (arguments.amount(3, &token)?, token.id);
    let reference = call.optional(call.args.len() - 2, Call::text)?.unwrap_or_default().to_owned();
    arguments.use_key()?;
    arguments.add_dated(Operation::Transfer { token, from, to, amount, reference }, value_date)
}

fn pay(call: &Call<'_>) -> Result<Datum> {
    add_payment(&Arguments::of(PAY, call, 4)?, None)
}

fn pay_dated(call: &Call<'_>) -> Result<Datum> {
    add_payment(&Arguments::of(PAY_DATED, call, 5)?, Some(ledger_date(call.date(4)?)?))
}
