//! The context of a catalog query: schema model, roles and settings.

use super::model::SchemaModel;
use super::oid;
use super::setting::Setting;
use super::table::PG_CATALOG;
use super::types;
use crate::error::{SqlError, code};
use crate::pg_catalog::interpreter::value::Datum;
use crate::session::roles::Roles;
use kanjo_types::UserId;
use kanjo_types::relation::TableGrant;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A role as listed in `pg_roles`.
pub(crate) struct RoleInfo {
    pub oid: u32,
    pub name: String,
    /// Whether clients can connect and act as this role.
    pub can_login: bool,
}

/// The relations at one height, and the session that queries them.
pub(crate) struct CatalogContext {
    pub(crate) model: Arc<SchemaModel>,
    pub(crate) settings: Vec<Setting>,
    /// All roles by OID: the ledger's, the server's, and users that own a relation or hold a
    /// privilege.
    pub(crate) roles: BTreeMap<u32, RoleInfo>,
    pub(crate) role: String,
    pub(crate) user: Option<UserId>,
    /// The connection id, reported as `pg_backend_pid()`.
    pub(crate) connection: i32,
}

impl CatalogContext {
    pub(crate) fn new(
        model: Arc<SchemaModel>,
        roles: &Roles,
        role: String,
        settings: Vec<Setting>,
    ) -> Self {
        let mut known = BTreeMap::new();
        let mut add = |oid, name: &str, can_login| {
            known.entry(oid).or_insert_with(|| RoleInfo { oid, name: name.to_owned(), can_login });
        };
        add(oid::LEDGER_ROLE, "kanjo", false);
        for name in roles.names() {
            let user = roles.user(name).filter(|user| roles.name_of(*user) == Some(name));
            add(user.map_or_else(|| oid::role(name), oid::user), name, true);
        }
        if roles.get(&role).is_none() {
            add(oid::role(&role), &role, false);
        }
        for entry in &model.entries {
            let granted = entry.grants.iter().filter_map(|grant| grant.to);
            for user in entry.owner.into_iter().chain(granted) {
                add(oid::user(user), &user.to_string(), false);
            }
        }
        let user = roles.user(&role);
        Self { model, settings, roles: known, role, user, connection: 0 }
    }

    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        let name = name.to_lowercase();
        self.settings.iter().find(|of| of.name == name).map(|of| of.value.as_str())
    }

    /// Returns the role OID of an owner.
    pub(crate) fn owner(&self, owner: Option<UserId>) -> Datum {
        Datum::int(owner.map_or(oid::LEDGER_ROLE, oid::user))
    }

    pub(crate) fn role_name(&self, oid: i64) -> Option<&str> {
        let role = u32::try_from(oid).ok().and_then(|oid| self.roles.get(&oid));
        role.map(|role| role.name.as_str())
    }

    pub(crate) fn owner_name(&self, owner: Option<UserId>) -> String {
        let oid = owner.map_or(oid::LEDGER_ROLE, oid::user);
        self.role_name(oid.into()).unwrap_or_default().to_owned()
    }

    pub(crate) fn schema_name(&self, oid: i64) -> Option<&str> {
        let mut schemas = self.model.schemas.iter();
        schemas.find(|(known, _)| i64::from(*known) == oid).map(|(_, name)| name.as_str())
    }

    pub(crate) fn schema_named(&self, name: &str) -> Option<Datum> {
        let name = unquoted(name);
        let known = self.model.schemas.iter().find(|(_, known)| *known == name);
        known.map(|(oid, _)| Datum::int(*oid))
    }

    /// Returns the name of a table, view or index, qualified if its schema is not on the search
    /// path.
    pub(crate) fn class_name(&self, oid: i64) -> String {
        let found = self.model.get(oid).map(|entry| (&entry.schema, &entry.name));
        let found = found.or_else(|| {
            let (entry, index) = self.index(oid)?;
            Some((&entry.schema, &index.name))
        });
        match found {
            None if oid == 0 => "-".to_owned(),
            None => oid.to_string(),
            Some((schema, name)) if is_visible(schema) => crate::ddl::quoted_name(name),
            Some((schema, name)) => {
                let quoted = crate::ddl::quoted_name;
                format!("{}.{}", quoted(schema), quoted(name))
            }
        }
    }

    /// Returns the index with the given OID, and its table.
    pub(crate) fn index(
        &self,
        oid: i64,
    ) -> Option<(&super::model::RelationInfo, &super::model::Index)> {
        // An index's OID lies in its table's range of 1,024.
        let entry = self.model.get(oid & !1_023)?;
        let index = entry.indexes.iter().find(|index| i64::from(index.oid) == oid);
        index.map(|index| (entry, index))
    }

    /// Returns the OID of the named table, view or index.
    pub(crate) fn class_named(&self, text: &str) -> Result<Datum, SqlError> {
        self.find_class(text).ok_or_else(|| {
            SqlError::new(code::NO_TABLE, format!("relation \"{text}\" does not exist"))
        })
    }

    pub(crate) fn find_class(&self, text: &str) -> Option<Datum> {
        let parts = identifiers(text)?;
        let schemas: Vec<&str> = match &parts[..] {
            [_] => vec![PG_CATALOG, "public"],
            [schema, _] => vec![schema],
            _ => return None,
        };
        let name = parts.last()?;
        schemas.iter().find_map(|schema| {
            if let Some(entry) = self.model.find(schema, name) {
                return Some(Datum::int(entry.oid));
            }
            let entries = self.model.entries.iter().filter(|entry| entry.schema == *schema);
            let index = entries.flat_map(|entry| &entry.indexes).find(|index| index.name == *name);
            index.map(|index| Datum::int(index.oid))
        })
    }

    /// Returns a relation's access control list in PostgreSQL's `aclitem` format.
    pub(crate) fn acl(&self, entry: &super::model::RelationInfo) -> Datum {
        let owner = crate::ddl::quoted_name(&self.owner_name(entry.owner));
        if entry.owner.is_none() {
            return Datum::list([Datum::text(format!("=r/{owner}"))]);
        }
        let letters = |rights: u8| -> String {
            let all = [("a", 2), ("r", 1), ("w", 4), ("d", 8), ("x", 16)];
            all.iter().filter(|(_, right)| rights & right != 0).map(|(letter, _)| *letter).collect()
        };
        let grants = entry.grants.iter().map(|TableGrant { to, rights }| {
            let to = to.map(|to| crate::ddl::quoted_name(&self.owner_name(Some(to))));
            Datum::text(format!("{}={}/{owner}", to.unwrap_or_default(), letters(*rights)))
        });
        let own = Datum::text(format!("{owner}={}/{owner}", letters(u8::MAX)));
        Datum::list(std::iter::once(own).chain(grants))
    }

    /// Returns whether `user` has the privilege `right` on a relation.
    pub(crate) fn permits(
        &self,
        entry: &super::model::RelationInfo,
        user: Option<UserId>,
        right: u8,
    ) -> bool {
        match entry.owner {
            None => right == kanjo_types::relation::RIGHT_SELECT,
            Some(owner) if Some(owner) == user => true,
            Some(_) => {
                let applies = |grant: &&TableGrant| grant.to.is_none() || grant.to == user;
                let granted = entry.grants.iter().filter(applies);
                granted.fold(0, |all, grant| all | grant.rights) & right == right
            }
        }
    }

    /// Returns the SQL name of a type with a modifier.
    pub(crate) fn type_name(&self, of: &pgwire::api::Type, modifier: i32) -> String {
        types::format_type(of.oid().into(), Some(modifier.into()))
    }
}

/// Returns whether `schema` is on the search path.
pub(crate) fn is_visible(schema: &str) -> bool {
    matches!(schema, "public" | PG_CATALOG)
}

fn unquoted(name: &str) -> String {
    match name.strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
        Some(name) => name.replace("\"\"", "\""),
        None => name.to_lowercase(),
    }
}

/// Splits a qualified name: `a."B.c"` yields `a` and `B.c`.
pub(crate) fn identifiers(text: &str) -> Option<Vec<String>> {
    let mut parts = vec![String::new()];
    let mut inside = false;
    for c in text.trim().chars() {
        match c {
            '"' => inside = !inside,
            '.' if !inside => parts.push(String::new()),
            _ => {}
        }
        if c != '.' || inside {
            parts.last_mut()?.push(c);
        }
    }
    let parts: Vec<String> = parts.iter().map(|part| unquoted(part.trim())).collect();
    (!inside && parts.iter().all(|part| !part.is_empty())).then_some(parts)
}
