//! Prints definitions as SQL, for `pg_get_indexdef` and similar functions.

use super::context::{Context, qualified_name};
use super::model::{Attribute, Class, Constraint, Index, Rule};
use super::oid::{self, Part};
use kanjo_sql_engine::syntax::{self, Parser, quote_identifier};
use kanjo_sql_types::Result;
use kanjo_types::relation::{ColumnDefault, Deferral, IndexKey, ReferentialAction};

/// Returns the `pg_node_tree` of a default, check or index. It only names the object, and
/// [`Context::node_sql`] prints it.
pub(super) fn node_tree(kind: &str, oid: u32) -> String {
    format!("{{{kind} {oid}}}")
}

/// Returns the letter by which `pg_constraint` lists a referential action, and its SQL.
pub(super) fn action(action: ReferentialAction) -> (&'static str, &'static str) {
    match action {
        ReferentialAction::NoAction => ("a", "NO ACTION"),
        ReferentialAction::Restrict => ("r", "RESTRICT"),
        ReferentialAction::Cascade => ("c", "CASCADE"),
        ReferentialAction::SetNull => ("n", "SET NULL"),
        ReferentialAction::SetDefault => ("d", "SET DEFAULT"),
    }
}

impl Attribute {
    /// Returns the stored text of the default or the generation expression.
    pub(super) fn expression(&self) -> Option<&str> {
        match &self.default {
            ColumnDefault::Expression(text) | ColumnDefault::Generated(text) => Some(text),
            ColumnDefault::None | ColumnDefault::Identity { .. } => None,
        }
    }

    /// Returns the OID of its row in `pg_attrdef`.
    pub(super) fn default_oid(&self, class: &Class) -> u32 {
        oid::part(class.oid, Part::Default, self.position.into())
    }
}

/// Returns the name of the function, if an expression is a call.
pub(super) fn called_function(sql: &str) -> Option<String> {
    let call = |parser: &mut Parser| {
        let name = parser.label()?;
        parser.parenthesized_list(Parser::expression).map(|_| name)
    };
    syntax::parse_text(sql, call).ok()
}

fn column_list(class: &Class, numbers: &[i16]) -> String {
    let columns = numbers.iter().filter_map(|number| class.attribute(*number));
    columns.map(|column| quote_identifier(&column.name)).collect::<Vec<_>>().join(", ")
}

impl Context<'_> {
    /// Prints a stored expression over the columns of a table, or of an index's table.
    pub(super) fn expression_sql(
        &self,
        class: &Class,
        text: &str,
        column: Option<u16>,
        is_pretty: bool,
    ) -> Result<String> {
        let Some(relation) = &class.relation else { return Ok(text.to_owned()) };
        crate::ddl::expression_sql(relation, text, column, is_pretty, self.statement)
    }

    /// Prints the query of a view. The catalog's own views have none.
    pub(super) fn view_sql(&self, class: &Class) -> Result<Option<String>> {
        let Some(view) = class.view() else { return Ok(None) };
        Ok(Some(format!(
            " {};",
            crate::ddl::view_sql(view, self.names_for_owner(class), self.statement)?
        )))
    }

    /// Prints a column's default or generation expression.
    pub(super) fn default_sql(
        &self,
        class: &Class,
        attribute: &Attribute,
        is_pretty: bool,
    ) -> Result<Option<String>> {
        attribute
            .expression()
            .map(|text| self.expression_sql(class, text, Some(attribute.position), is_pretty))
            .transpose()
    }

    /// Prints what a [`node_tree`] names.
    pub(super) fn node_sql(&self, tree: &str, is_pretty: bool) -> Result<Option<String>> {
        let named = tree
            .trim_matches(['{', '}'])
            .split_once(' ')
            .and_then(|(kind, oid)| Some((kind, oid.parse().ok()?)));
        let Some((kind, oid, table)) =
            named.and_then(|(kind, oid)| Some((kind, oid, self.owner_of(oid)?)))
        else {
            return Ok(None);
        };
        let index = self.class(oid).and_then(Class::index);
        let texts: Vec<&String> = match (kind, index, self.constraint(oid)) {
            ("KEYS", Some(index), _) => {
                index.keys.iter().filter_map(|key| key.expression.as_ref()).collect()
            }
            ("PREDICATE", Some(index), _) => index.predicate.iter().collect(),
            ("CHECK", _, Some((_, Constraint { rule: Rule::Check(text), .. }))) => vec![text],
            _ => {
                let column =
                    self.attributes(table)?.iter().find(|column| column.default_oid(table) == oid);
                return column
                    .map_or(Ok(None), |column| self.default_sql(table, column, is_pretty));
            }
        };
        let printed =
            texts.into_iter().map(|text| self.expression_sql(table, text, None, is_pretty));
        Ok(Some(printed.collect::<Result<Vec<_>>>()?.join(", ")))
    }

    /// Prints a column of an index, by its zero-based position, without its options.
    pub(super) fn index_column_sql(
        &self,
        class: &Class,
        index: &Index,
        position: usize,
        is_pretty: bool,
    ) -> Result<String> {
        let Some(text) = index.keys.get(position).and_then(|key| key.expression.as_ref()) else {
            let column = index.columns.get(position..=position).zip(self.class(index.table));
            return Ok(column
                .map(|(number, table)| column_list(table, number))
                .unwrap_or_default());
        };
        let sql = self.expression_sql(class, text, None, is_pretty)?;
        // Only a function call may stand without parentheses.
        Ok(if called_function(&sql).is_some() { sql } else { format!("({sql})") })
    }

    /// Prints the `CREATE INDEX` statement of an index.
    pub(super) fn index_sql(&self, class: &Class, is_pretty: bool) -> Result<Option<String>> {
        let Some((index, table)) =
            class.index().and_then(|index| Some((index, self.class(index.table)?)))
        else {
            return Ok(None);
        };
        let keys = index.keys.iter().enumerate();
        let keys = keys.map(|(position, key)| {
            Ok(self.index_column_sql(class, index, position, is_pretty)? + &key_options(key))
        });
        let mut sql = format!(
            "CREATE {}INDEX {} ON {} USING {} ({})",
            if index.is_unique { "UNIQUE " } else { "" },
            quote_identifier(&class.name),
            if is_pretty { self.class_name(table) } else { qualified_name(table) },
            quote_identifier(index.method.as_deref().unwrap_or("btree")),
            keys.collect::<Result<Vec<_>>>()?.join(", ")
        );
        if let Some(included @ [_, ..]) = index.columns.get(index.keys.len()..) {
            sql.extend([" INCLUDE (", &column_list(table, included), ")"]);
        }
        sql.push_str(if index.nulls_equal { " NULLS NOT DISTINCT" } else { "" });
        if let Some(predicate) = &index.predicate {
            sql.extend([" WHERE ", &self.expression_sql(class, predicate, None, is_pretty)?]);
        }
        Ok(Some(sql))
    }

    /// Prints a constraint without its name.
    pub(super) fn constraint_sql(
        &self,
        class: &Class,
        constraint: &Constraint,
        is_pretty: bool,
    ) -> Result<Option<String>> {
        let own = column_list(class, &constraint.columns);
        let mut sql = match &constraint.rule {
            Rule::Key { is_primary: true, .. } => format!("PRIMARY KEY ({own})"),
            Rule::Key { nulls_equal: true, .. } => format!("UNIQUE NULLS NOT DISTINCT ({own})"),
            Rule::Key { .. } => format!("UNIQUE ({own})"),
            Rule::Check(text) => {
                format!("CHECK ({})", self.expression_sql(class, text, None, is_pretty)?)
            }
            Rule::Foreign { table, columns, on_update, on_delete } => {
                let Some(target) = self.class(*table) else { return Ok(None) };
                let mut sql = format!(
                    "FOREIGN KEY ({own}) REFERENCES {}({})",
                    self.class_name(target),
                    column_list(target, columns)
                );
                for (event, taken) in [(" ON UPDATE ", *on_update), (" ON DELETE ", *on_delete)] {
                    if taken != ReferentialAction::NoAction {
                        sql.extend([event, action(taken).1]);
                    }
                }
                sql
            }
        };
        sql.push_str(match constraint.deferral {
            Deferral::NotDeferrable => "",
            Deferral::Immediate => " DEFERRABLE",
            Deferral::Deferred => " DEFERRABLE INITIALLY DEFERRED",
        });
        Ok(Some(sql))
    }
}

fn key_options(key: &IndexKey) -> String {
    let class = key.operator_class.as_ref().map(|class| format!(" {}", quote_identifier(class)));
    let order = match (key.descending, key.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    };
    class.unwrap_or_default() + order
}
