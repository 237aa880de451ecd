//! Payment lists in CSV.

use crate::interbank::{Payment, Route};
use crate::{Decimal, Fault, PAYMENTS_MAX, Problem};
use kanjo_table::{CellFault, Column, Content, Options, Row, Schema, Table, Unit, excerpt};
use kanjo_types::Amount;

/// The columns of a list, and those of an export of obligations.
const SCHEMA: Schema = Schema {
    columns: &[
        Column::new("from", Content::Text),
        Column::new("to", Content::Text),
        Column::new("amount", Content::Amount),
        Column { name: "currency", aliases: &["ccy"], content: Content::Text },
        Column::new("reference", Content::Text),
        Column {
            name: "date",
            aliases: &["settlement_date", "value_date", "held_until"],
            content: Content::Date,
        },
        Column::new("settled", Content::Text),
    ],
    required: &[&["to"], &["amount"], &["reference"]],
    ignored: &["note", "notes", "memo", "comment", "description", "signed", "round"],
};

/// Reads the rows after the header.
pub(crate) fn read(
    text: &str,
    unit: &Unit,
    options: &Options,
) -> Result<Vec<Result<Payment, Problem>>, Problem> {
    options.check_names(&[SCHEMA]).map_err(|fault| Fault::from(fault).at(1))?;
    let table = Table::open(text, SCHEMA, unit, options).map_err(Problem::cast)?;
    if let Some(title) = table.lacking_titles().next() {
        let fault = kanjo_table::Fault::UnusedTitle(excerpt(title));
        return Err(Fault::from(fault).at(table.header_line()));
    }
    let mut entries = Vec::new();
    for row in table.rows() {
        let entry = row.map_err(Problem::cast);
        let entry = entry.and_then(|row| payment(&row, unit).map_err(|it| it.at(row.line())));
        if entries.len() == PAYMENTS_MAX {
            let line = entry.map_or_else(|problem| problem.line, |payment| payment.line);
            return Err(Fault::Limit(PAYMENTS_MAX, "payments").at(line));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn payment(row: &Row<'_>, unit: &Unit) -> Result<Payment, Fault> {
    let settled = row.cell("settled");
    if !settled.is_empty() && !settled.eq_ignore_ascii_case("false") {
        return Err(Fault::Settled);
    }
    row.check_currency("currency")?;
    let missing = |name: &str| Fault::Missing(name.to_owned());
    let amount = row.amount("amount")?.ok_or_else(|| missing("amount"))?;
    if amount.loss() > 0 {
        return Err(Fault::value("the amount", row.cell("amount"), "a positive number"));
    }
    let amount = Decimal::parse(&Amount(amount.gain()).to_decimal(unit.decimals));
    let to = row.text("to")?.ok_or_else(|| missing("payee"))?;
    Ok(Payment {
        line: row.line(),
        route: Route::Names { from: row.text("from")?, to },
        amount: amount.ok_or_else(|| row.fault("amount", CellFault::TooLarge))?,
        currency: unit.currency.clone(),
        reference: row.text("reference")?.ok_or_else(|| missing("reference"))?,
        date: row.date("date")?.map(kanjo_types::Date::civil),
    })
}
