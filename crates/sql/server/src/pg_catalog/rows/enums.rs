//! The rows that describe enum types.

use super::registry::add_type;
use crate::pg_catalog::context::Context;
use crate::pg_catalog::oid;
use crate::pg_catalog::table::{Rows, set};
use kanjo_sql_types::enums::{LABELS_MAX, RANK_STEP};
use kanjo_sql_types::{Environment as _, Result};

/// The distance from the OID of a type to that of its first label. The array type is between.
const FIRST_LABEL: u32 = 2;

const _: () = assert!(FIRST_LABEL as usize + LABELS_MAX <= oid::OIDS_PER_RELATION as usize);

/// Adds the rows of `pg_type`.
pub(super) fn types(context: &Context<'_>, rows: &mut Rows) {
    for (element, record) in context.enums() {
        for ty in [element, element.array()] {
            if rows.needs(ty.oid()) {
                add_type(ty, rows);
                set!(rows;
                    typname: context.type_place(ty).1, typnamespace: oid::schema(&record.schema), typowner: oid::user(record.owner),
                );
            }
        }
    }
}

/// Adds the rows of `pg_enum`.
#[allow(clippy::float_arithmetic, reason = "enumsortorder is a real")]
pub(super) fn labels(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    let order = |rank: i64| rank as f64 / RANK_STEP as f64;
    for (ty, record) in context.enums() {
        context.statement.check_interrupt()?;
        let labels = context.scope.catalog.labels(record.number).filter(|_| rows.needs(ty.oid()));
        let labels = labels.map_or(&[][..], |labels| labels.all());
        // PostgreSQL also numbers the labels again when a real cannot tell them apart.
        let is_exact = labels.iter().all(|label| label.rank as f32 as i64 == label.rank);
        for (label, place) in labels.iter().zip(0_u32..) {
            set!(rows.add();
                oid: ty.oid() + FIRST_LABEL + place, enumtypid: ty.oid(), enumlabel: &*label.text,
                enumsortorder: if is_exact { order(label.rank) } else { f64::from(place + 1) },
            );
        }
    }
    Ok(())
}
