//! `GRANT` and `REVOKE`.
//!
//! The grants on a built-in table are those of an empty view of its name in [`ACL_SCHEMA`]. So they
//! are on the ledger like all others, and every server obeys them.

use super::alter::check_kind;
use super::statement::{Grant, ObjectKind};
use super::{Editor, Place};
use crate::dml::RIGHT_USAGE;
use crate::error::{Result, SqlError, code};
use crate::providers::Named;
use crate::providers::names::{LEDGER_SCHEMA, PUBLIC_TABLE, ledger_tables};
use crate::query::catalog::Relation;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_types::UserId;
use kanjo_types::relation::{
    ACL_SCHEMA, RIGHT_DELETE, RIGHT_INSERT, RIGHT_REFERENCE, RIGHT_SELECT, RIGHT_UPDATE,
    RelationKind, TABLE_GRANTS_MAX, TableGrant, View,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How the privilege `CREATE` on a schema is stored.
pub(super) const RIGHT_CREATE: u8 = RIGHT_INSERT;

/// Returns the bits of the named privileges, or of all if none is named.
fn rights(privileges: &[String], kind: &RelationKind) -> Result<u8> {
    let known: &[(&str, u8)] = match kind {
        RelationKind::Sequence(_) => {
            &[("usage", RIGHT_USAGE), ("select", RIGHT_SELECT), ("update", RIGHT_UPDATE)]
        }
        RelationKind::Schema => &[("usage", 0), ("create", RIGHT_CREATE)],
        RelationKind::Table(_) | RelationKind::View(_) => &[
            ("select", RIGHT_SELECT),
            ("insert", RIGHT_INSERT),
            ("update", RIGHT_UPDATE),
            ("delete", RIGHT_DELETE),
            ("references", RIGHT_REFERENCE),
        ],
    };
    let right = |name: &String| match known.iter().find(|(other, _)| other == name) {
        Some((_, right)) => Ok(*right),
        None if matches!(name.as_str(), "truncate" | "trigger") => Err(SqlError::not_supported(
            format!("the privilege {} is not supported", name.to_uppercase()),
        )),
        None => Err(SqlError::new(
            "0LP01",
            format!("invalid privilege type {} for {}", name.to_uppercase(), kind.label()),
        )),
    };
    match privileges {
        [] => Ok(known.iter().fold(0, |all, (_, right)| all | right)),
        _ => privileges.iter().try_fold(0, |all, name| Ok(all | right(name)?)),
    }
}

impl Editor {
    pub(super) fn grant(&mut self, grant: &Grant) -> Result<()> {
        let users =
            grant.roles.iter().map(|role| self.grantee(role)).collect::<Result<Vec<_>>>()?;
        for name in &grant.names {
            let builtins = self.builtins_named(grant, name)?;
            let relations = match (grant.kind, grant.is_all_in_schema) {
                _ if !builtins.is_empty() => {
                    builtins.iter().map(|table| self.acl(table, grant)).collect::<Result<_>>()?
                }
                (ObjectKind::Schema, _) if grant.is_revoke && grant.privileges != ["create"] => {
                    return Err(SqlError::not_supported(
                        "revoking USAGE on a schema is not supported: everyone has it",
                    ));
                }
                // Everyone has all privileges on a schema without an owner.
                (ObjectKind::Schema, _)
                    if !grant.is_revoke && self.find_declaration(&name.name).is_none() =>
                {
                    self.check_schema(&name.name)?;
                    rights(&grant.privileges, &RelationKind::Schema).map(|_| Vec::new())?
                }
                (ObjectKind::Schema, _) => vec![self.declaration(&name.name, "REVOKE")?],
                (kind, true) => self.own_in_schema(&name.name, kind)?,
                (kind, false) => {
                    let relation = self.find_own(name)?;
                    if kind == ObjectKind::Sequence {
                        check_kind(&relation, kind)?;
                    }
                    vec![relation]
                }
            };
            relations
                .iter()
                .try_for_each(|relation| self.change_grants(relation, grant, &users))?;
        }
        Ok(())
    }

    /// Returns the ledger's tables that a name in a statement stands for.
    fn builtins_named(&self, grant: &Grant, name: &QualifiedName) -> Result<Vec<String>> {
        let tables = match (grant.kind, grant.is_all_in_schema, self.context.scope()?.find(name)) {
            (ObjectKind::Table, true, _) if name.name == LEDGER_SCHEMA => {
                ledger_tables(None).collect()
            }
            (ObjectKind::Table, false, Some(Named::Builtin(table))) => vec![table],
            _ => Vec::new(),
        };
        let own = tables.iter().map(|it| it.schema()).filter(|it| it.schema == LEDGER_SCHEMA);
        Ok(own.map(|table| table.name.clone()).collect())
    }

    /// Returns the relation that carries the grants on a built-in table, creating it if necessary.
    fn acl(&mut self, table: &str, grant: &Grant) -> Result<Arc<Relation>> {
        if !self.context.engine.authenticator.is_operator(self.context.check_writable("GRANT")?) {
            let message = format!("only an operator can grant privileges on kanjo.{table}");
            return Err(SqlError::new(code::NOT_PERMITTED, message));
        }
        if let Some(other) = grant.privileges.iter().find(|it| *it != "select" && !grant.is_revoke)
        {
            let message =
                format!("invalid privilege type {} for built-in table", other.to_uppercase());
            return Err(SqlError::new("0LP01", message));
        }
        if grant.is_revoke && table == PUBLIC_TABLE {
            self.context.notice("everyone can still read the current rows of kanjo.tokens");
        }
        match self.catalog.acl(table) {
            Some(acl) => Ok(Arc::clone(acl)),
            None => self.create(
                Place { schema: ACL_SCHEMA, name: table },
                &RelationKind::View(View::default()),
            ),
        }
    }

    /// Returns the user's sequences, or tables and views, in a schema.
    fn own_in_schema(&self, schema: &str, kind: ObjectKind) -> Result<Vec<Arc<Relation>>> {
        self.check_schema(schema)?;
        let is_meant = |relation: &&Arc<Relation>| match relation.record.kind {
            _ if self.catalog.is_type(relation) => false,
            RelationKind::Table(_) | RelationKind::View(_) => kind == ObjectKind::Table,
            RelationKind::Sequence(_) => kind == ObjectKind::Sequence,
            RelationKind::Schema => false,
        };
        let (own, others): (Vec<_>, Vec<_>) = self
            .catalog
            .in_schema(schema)
            .filter(is_meant)
            .cloned()
            .partition(|it| it.record.owner == self.user);
        if !others.is_empty() {
            self.context.notice("no privileges were changed on the relations of other owners");
        }
        Ok(own)
    }

    fn change_grants(
        &mut self,
        relation: &Relation,
        grant: &Grant,
        users: &[Option<UserId>],
    ) -> Result<()> {
        let (record, rights) =
            (&relation.record, rights(&grant.privileges, &relation.record.kind)?);
        if grant.is_revoke && users.contains(&Some(record.owner)) {
            return Err(SqlError::not_supported(
                "revoking privileges from the owner is not supported",
            ));
        }
        let mut grants: BTreeMap<_, _> =
            record.grants.iter().map(|grant| (grant.to, grant.rights)).collect();
        for user in users.iter().filter(|user| **user != Some(record.owner)) {
            let held = grants.entry(*user).or_default();
            *held = if grant.is_revoke { *held & !rights } else { *held | rights };
        }
        let grants: Vec<_> = grants
            .into_iter()
            .filter(|(_, rights)| *rights != 0)
            .map(|(to, rights)| TableGrant { to, rights })
            .collect();
        if grants.len() > TABLE_GRANTS_MAX {
            return Err(SqlError::new(
                code::LIMIT_EXCEEDED,
                format!("a relation can have grants to at most {TABLE_GRANTS_MAX} users"),
            ));
        }
        self.change(record.number, |record| record.grants = grants).map(drop)
    }
}
