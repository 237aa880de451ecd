//! Type names (chapter 8).

use super::ast::{Position, TypeName};
use super::keywords::{self, Reservation};
use super::{Parser, Token};
use crate::catalog::{Catalog, QualifiedName};
use kanjo_sql_types::{Environment, Modifier, Result, SqlError, Type, code};

/// SQL's spellings of the types that take no modifier.
const PLAIN_TYPES: &[(&str, &str)] = &[
    ("int", "int4"),
    ("integer", "int4"),
    ("smallint", "int2"),
    ("bigint", "int8"),
    ("real", "float4"),
    ("double precision", "float8"),
    ("boolean", "bool"),
];

/// Longer patterns come first.
const INTERVAL_FIELDS: &[&str] = &[
    "year to month",
    "day to hour",
    "day to minute",
    "day to second",
    "hour to minute",
    "hour to second",
    "minute to second",
    "year",
    "month",
    "day",
    "hour",
    "minute",
    "second",
];

/// PostgreSQL's types that are refused, as opposed to unknown.
const REFUSED_TYPES: &str = "bit box cid cidr circle cstring datemultirange daterange inet int4multirange \
    int4range int8multirange int8range line lseg macaddr macaddr8 money nummultirange numrange \
    path pg_lsn pg_snapshot point polygon refcursor regcollation regconfig regdictionary regoper \
    regoperator tid timetz tsmultirange tsquery tsrange tstzmultirange tstzrange tsvector \
    txid_snapshot varbit xid8 xml";

impl TypeName {
    /// Names a type of `pg_catalog`.
    #[must_use]
    pub fn builtin(name: &str, modifiers: Vec<i64>) -> Self {
        Self::new(QualifiedName { schema: Some("pg_catalog".into()), name: name.into() }, modifiers)
    }

    pub(super) fn new(name: QualifiedName, modifiers: Vec<i64>) -> Self {
        Self { name, modifiers, fields: None, is_array: false, position: Position::default() }
    }

    /// Returns whether it names a type of PostgreSQL, which hides a user-defined one.
    #[must_use]
    pub fn is_builtin(&self) -> bool {
        !resolve_builtin(self).is_err_and(|error| error.code == "42704")
    }

    /// Resolves the name of a built-in or user-defined type, in that order.
    ///
    /// # Errors
    /// 0A000 for a type of PostgreSQL that is not supported, 42704 for an unknown one.
    pub fn resolve(
        &self,
        catalog: &dyn Catalog,
        env: &dyn Environment,
    ) -> Result<(Type, Modifier)> {
        let found = match resolve_builtin(self) {
            Err(error) if error.code == "42704" => match catalog.user_type(&self.name, env)? {
                None => Err(error),
                Some(ty) => Modifier::new(ty, &self.modifiers)
                    .map(|modifier| (if self.is_array { ty.array() } else { ty }, modifier)),
            },
            found => found,
        };
        found.map_err(|error| if self.position.0 > 0 { self.position.locate(error) } else { error })
    }
}

impl Parser {
    /// Reads and resolves the name of a built-in type.
    pub fn data_type(&mut self) -> Result<(Type, Modifier)> {
        let position = self.position();
        resolve_builtin(&self.type_name()?).map_err(|error| position.locate(error))
    }

    /// Reads a type name. The declared size and dimensions of an array mean nothing.
    pub fn type_name(&mut self) -> Result<TypeName> {
        let position = self.position();
        let mut name = match self.standard_type(false)? {
            Some(name) => name,
            None => {
                let first = self.function_name()?;
                TypeName::new(self.qualified_name_from(first)?, self.modifiers()?)
            }
        };
        (name.position, name.is_array) = (position, self.eat("array"));
        while self.eat("[") {
            if !self.eat("]") {
                self.integer()?;
                self.expect("]")?;
            }
            name.is_array = true;
        }
        Ok(name)
    }

    /// Reads a name that can be that of a function or type.
    pub(super) fn function_name(&mut self) -> Result<String> {
        match self.peek() {
            Token::Word(word)
                if matches!(
                    keywords::reservation(word),
                    Reservation::NotFunction | Reservation::Full
                ) =>
            {
                Err(self.unexpected())
            }
            _ => self.label(),
        }
    }

    /// Reads a type that has its own syntax. In a literal, `char` has no default length.
    pub(super) fn standard_type(&mut self, is_literal: bool) -> Result<Option<TypeName>> {
        let (name, modifiers) = if let Some(name) = self.choose(PLAIN_TYPES) {
            (name, Vec::new())
        } else if self.eat_any(&["numeric", "decimal", "dec"]).is_some() {
            ("numeric", self.modifiers()?)
        } else if self.eat("float") {
            match self.modifiers()?.as_slice() {
                [1..=24] => ("float4", Vec::new()),
                [] | [25..=53] => ("float8", Vec::new()),
                _ => {
                    return Err(SqlError::new(
                        code::BAD_VALUE,
                        "precision for type float must be between 1 and 53 bits",
                    ));
                }
            }
        } else if let Some(word) = self.eat_any(&[
            "varchar",
            "character",
            "char",
            "nchar",
            "national character",
            "national char",
        ]) {
            let is_varying = word == "varchar" || self.eat("varying");
            match (is_varying, self.modifiers()?) {
                (true, length) => ("varchar", length),
                (false, length) if length.is_empty() && !is_literal => ("bpchar", vec![1]),
                (false, length) => ("bpchar", length),
            }
        } else if let Some((plain, zoned)) = self
            .choose(&[("timestamp", ("timestamp", "timestamptz")), ("time", ("time", "timetz"))])
        {
            let precision = self.modifiers()?;
            (
                self.choose(&[("with time zone", zoned), ("without time zone", plain)])
                    .unwrap_or(plain),
                precision,
            )
        } else if self.eat("bit") {
            (if self.eat("varying") { "varbit" } else { "bit" }, self.modifiers()?)
        } else if self.eat("interval") {
            let mut name = TypeName::builtin("interval", self.modifiers()?);
            if !is_literal {
                self.interval_fields(&mut name)?;
            }
            return Ok(Some(name));
        } else {
            return Ok(None);
        };
        Ok(Some(TypeName::builtin(name, modifiers)))
    }

    /// Reads the optional fields of an interval type.
    pub(super) fn interval_fields(&mut self, name: &mut TypeName) -> Result<()> {
        if name.name.name == "interval" && name.modifiers.is_empty() {
            name.fields = self.eat_any(INTERVAL_FIELDS);
            if name.fields.is_some_and(|fields| fields.ends_with("second")) {
                name.modifiers = self.modifiers()?;
            }
        }
        Ok(())
    }

    fn modifiers(&mut self) -> Result<Vec<i64>> {
        if self.at("(") { self.parenthesized_list(Self::integer) } else { Ok(Vec::new()) }
    }
}

/// Resolves the name of a built-in type. The domains of `information_schema` stand for their base
/// types.
fn resolve_builtin(written: &TypeName) -> Result<(Type, Modifier)> {
    let TypeName { name: QualifiedName { schema, name }, modifiers, fields, is_array, .. } =
        written;
    if let Some(fields) = fields {
        return Err(SqlError::not_supported(format!(
            "the type interval {fields} is supported only for literals"
        )));
    }
    let is_builtin = matches!(schema.as_deref(), None | Some("pg_catalog"));
    let found = match (schema.as_deref(), name.as_str()) {
        _ if is_builtin => Type::from_name(name),
        (Some("information_schema"), "cardinal_number") => Some(Type::INT4),
        (Some("information_schema"), "character_data" | "yes_or_no") => Some(Type::VARCHAR),
        (Some("information_schema"), "sql_identifier") => Some(Type::NAME),
        (Some("information_schema"), "time_stamp") => Some(Type::TIMESTAMPTZ),
        _ => None,
    };
    let Some(ty) = found else {
        let element = name.strip_prefix('_').unwrap_or(name);
        return Err(
            match is_builtin && REFUSED_TYPES.split(' ').any(|refused| refused == element) {
                true => SqlError::not_supported(format!("the type {name} is not supported"))
                    .frozen_if(["tsvector", "tsquery", "regconfig"].contains(&element)),
                false => SqlError::new("42704", format!("type \"{name}\" does not exist")),
            },
        );
    };
    let modifier =
        if modifiers.is_empty() { Modifier::None } else { Modifier::new(ty, modifiers)? };
    Ok((if *is_array { ty.array() } else { ty }, modifier))
}
