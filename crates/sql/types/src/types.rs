//! The SQL types and their modifiers.

use crate::{Result, SqlError, code};
use std::fmt;

/// A type that is not an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are PostgreSQL's type names")]
pub enum BaseType {
    /// The type of a string literal, NULL or parameter before its context gives it one.
    Unknown,
    Void,
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    Varchar,
    /// `char(n)`, padded with blanks.
    Bpchar,
    Name,
    /// `"char"`, the one-byte type of the system catalog.
    Char,
    Bytea,
    Uuid,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Json,
    Jsonb,
    Jsonpath,
    Record,
    Oid,
    Regclass,
    Regtype,
    Regproc,
    Regprocedure,
    Regnamespace,
    Regrole,
    Xid,
    Int2Vector,
    OidVector,
    AclItem,
    PgNodeTree,
    /// The [enum](crate::enums) with this OID.
    Enum(u32),
}

/// An SQL type: a base type, or a one-dimensional array of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Type {
    /// The type itself, or the element type of an array.
    pub base: BaseType,
    /// Whether this is an array of `base`.
    pub is_array: bool,
}

macro_rules! type_constants {
    ($($name:ident = $base:ident),* $(,)?) => {
        #[allow(missing_docs, reason = "the constants are PostgreSQL's type names")]
        impl Type {
            $(pub const $name: Self = Self { base: BaseType::$base, is_array: false };)*
            /// Every type that is not an array.
            pub const SCALARS: &[Self] = &[$(Self::$name),*];
        }
    };
}

type_constants! {
    UNKNOWN = Unknown, VOID = Void, BOOL = Bool, INT2 = Int2, INT4 = Int4, INT8 = Int8,
    FLOAT4 = Float4, FLOAT8 = Float8, NUMERIC = Numeric, TEXT = Text, VARCHAR = Varchar,
    BPCHAR = Bpchar, NAME = Name, CHAR = Char, BYTEA = Bytea, UUID = Uuid, DATE = Date, TIME = Time,
    TIMESTAMP = Timestamp, TIMESTAMPTZ = Timestamptz, INTERVAL = Interval, JSON = Json,
    JSONB = Jsonb, JSONPATH = Jsonpath,
    RECORD = Record, OID = Oid, REGCLASS = Regclass, REGTYPE = Regtype,
    REGPROC = Regproc, REGNAMESPACE = Regnamespace, REGROLE = Regrole, XID = Xid,
    INT2VECTOR = Int2Vector, OIDVECTOR = OidVector, ACLITEM = AclItem, PG_NODE_TREE = PgNodeTree,
    REGPROCEDURE = Regprocedure,
}

/// PostgreSQL's `typcategory`, which guides the resolution of functions and common types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are PostgreSQL's categories")]
pub enum Category {
    Array,
    Boolean,
    DateTime,
    Enum,
    Numeric,
    Pseudo,
    String,
    Timespan,
    User,
    Unknown,
    Internal,
}

/// A type modifier, such as the `(12, 2)` of `numeric(12, 2)`. That of an array applies to its
/// elements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Modifier {
    /// The type is unconstrained.
    #[default]
    None,
    /// The length of a `varchar` or `char`, in characters.
    Length(u32),
    /// The precision and scale of a `numeric`, in decimal digits.
    Numeric {
        /// The total number of digits.
        precision: u16,
        /// The number of digits after the decimal point.
        scale: i16,
    },
    /// The number of fractional digits of the seconds of a time, timestamp or interval.
    Precision(u8),
}

impl Type {
    /// Returns the array type whose elements have this base type.
    #[must_use]
    pub const fn array(self) -> Self {
        Self { base: self.base, is_array: true }
    }
}

/// What `pg_type` says of a base type.
struct Description {
    /// The name of the array type, which is an underscore and the name of the base type.
    array_name: &'static str,
    /// The SQL name, up to the place of the modifier.
    sql_name: &'static str,
    oid: u32,
    /// Zero if there is no array type.
    array_oid: u32,
    length: i16,
    category: Category,
}

impl BaseType {
    fn description(self) -> Description {
        let (array_name, sql_name, oid, array_oid, length, category) = match self {
            Self::Unknown => ("_unknown", "unknown", 705, 0, -2, Category::Unknown),
            Self::Void => ("_void", "void", 2278, 0, 4, Category::Pseudo),
            Self::Bool => ("_bool", "boolean", 16, 1000, 1, Category::Boolean),
            Self::Int2 => ("_int2", "smallint", 21, 1005, 2, Category::Numeric),
            Self::Int4 => ("_int4", "integer", 23, 1007, 4, Category::Numeric),
            Self::Int8 => ("_int8", "bigint", 20, 1016, 8, Category::Numeric),
            Self::Float4 => ("_float4", "real", 700, 1021, 4, Category::Numeric),
            Self::Float8 => ("_float8", "double precision", 701, 1022, 8, Category::Numeric),
            Self::Numeric => ("_numeric", "numeric", 1700, 1231, -1, Category::Numeric),
            Self::Text => ("_text", "text", 25, 1009, -1, Category::String),
            Self::Varchar => ("_varchar", "character varying", 1043, 1015, -1, Category::String),
            Self::Bpchar => ("_bpchar", "character", 1042, 1014, -1, Category::String),
            Self::Name => ("_name", "name", 19, 1003, 64, Category::String),
            Self::Char => ("_char", "\"char\"", 18, 1002, 1, Category::Internal),
            Self::Bytea => ("_bytea", "bytea", 17, 1001, -1, Category::User),
            Self::Uuid => ("_uuid", "uuid", 2950, 2951, 16, Category::User),
            Self::Date => ("_date", "date", 1082, 1182, 4, Category::DateTime),
            Self::Time => ("_time", "time", 1083, 1183, 8, Category::DateTime),
            Self::Timestamp => ("_timestamp", "timestamp", 1114, 1115, 8, Category::DateTime),
            Self::Timestamptz => ("_timestamptz", "timestamp", 1184, 1185, 8, Category::DateTime),
            Self::Interval => ("_interval", "interval", 1186, 1187, 16, Category::Timespan),
            Self::Json => ("_json", "json", 114, 199, -1, Category::User),
            Self::Jsonb => ("_jsonb", "jsonb", 3802, 3807, -1, Category::User),
            Self::Jsonpath => ("_jsonpath", "jsonpath", 4072, 4073, -1, Category::User),
            Self::Record => ("_record", "record", 2249, 2287, -1, Category::Pseudo),
            Self::Oid => ("_oid", "oid", 26, 1028, 4, Category::Numeric),
            Self::Regclass => ("_regclass", "regclass", 2205, 2210, 4, Category::Numeric),
            Self::Regtype => ("_regtype", "regtype", 2206, 2211, 4, Category::Numeric),
            Self::Regproc => ("_regproc", "regproc", 24, 1008, 4, Category::Numeric),
            Self::Regprocedure => {
                ("_regprocedure", "regprocedure", 2202, 2207, 4, Category::Numeric)
            }
            Self::Regnamespace => {
                ("_regnamespace", "regnamespace", 4089, 4090, 4, Category::Numeric)
            }
            Self::Regrole => ("_regrole", "regrole", 4096, 4097, 4, Category::Numeric),
            Self::Xid => ("_xid", "xid", 28, 1011, 4, Category::User),
            Self::Int2Vector => ("_int2vector", "int2vector", 22, 1006, -1, Category::Array),
            Self::OidVector => ("_oidvector", "oidvector", 30, 1013, -1, Category::Array),
            Self::AclItem => ("_aclitem", "aclitem", 1033, 1034, 12, Category::User),
            Self::PgNodeTree => ("_pg_node_tree", "pg_node_tree", 194, 0, -1, Category::Internal),
            Self::Enum(oid) => ("_enum", "enum", oid, oid.saturating_add(1), 4, Category::Enum),
        };
        Description { array_name, sql_name, oid, array_oid, length, category }
    }
}

impl Type {
    /// Returns every built-in type, including the array types that exist.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::SCALARS.iter().flat_map(|ty| [*ty, ty.array()]).filter(|ty| ty.oid() != 0)
    }

    /// Returns the element type of an array, `int2vector` or `oidvector`.
    #[must_use]
    pub fn element(self) -> Option<Self> {
        match self {
            Self { base, is_array: true } => Some(Self { base, is_array: false }),
            Self::INT2VECTOR => Some(Self::INT2),
            Self::OIDVECTOR => Some(Self::OID),
            _ => None,
        }
    }

    /// Returns the element type, or the type itself if it has none.
    #[must_use]
    pub fn element_or_self(self) -> Self {
        self.element().unwrap_or(self)
    }

    /// Returns the OID, which is zero for an array type that PostgreSQL does not have.
    #[must_use]
    pub fn oid(self) -> u32 {
        let description = self.base.description();
        if self.is_array { description.array_oid } else { description.oid }
    }

    /// Returns the built-in type that has this OID.
    #[must_use]
    pub fn from_oid(oid: u32) -> Option<Self> {
        Self::all().find(|ty| ty.oid() == oid)
    }

    /// Returns the type that has this `typname`, such as `int4` or `_text`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|ty| ty.name() == name)
    }

    /// Returns the `typname` of a built-in type.
    #[must_use]
    pub fn name(self) -> &'static str {
        let name = self.base.description().array_name;
        if self.is_array { name } else { name.trim_start_matches('_') }
    }

    /// Returns the `typcategory`.
    #[must_use]
    pub fn category(self) -> Category {
        match self.is_array && self.base != BaseType::Record {
            true => Category::Array,
            false => self.base.description().category,
        }
    }

    /// Returns whether this is a preferred type of its category.
    #[must_use]
    pub fn is_preferred(self) -> bool {
        [Self::BOOL, Self::TEXT, Self::OID, Self::FLOAT8, Self::TIMESTAMPTZ, Self::INTERVAL]
            .contains(&self)
    }

    /// Returns the `typlen`: the size in bytes, or a negative number if it varies.
    #[must_use]
    pub fn length(self) -> i16 {
        if self.is_array { -1 } else { self.base.description().length }
    }

    /// Returns whether `COLLATE` applies to the type.
    #[must_use]
    pub fn is_collatable(self) -> bool {
        self.base.description().category == Category::String || self.base == BaseType::PgNodeTree
    }

    /// Returns whether values can be grouped.
    #[must_use]
    pub fn has_equality(self) -> bool {
        !matches!(self.base, BaseType::Json | BaseType::Jsonpath | BaseType::Void)
    }

    /// Returns whether values can be sorted.
    #[must_use]
    pub fn has_ordering(self) -> bool {
        self.has_equality()
            && !matches!(self.base, BaseType::Xid | BaseType::AclItem | BaseType::OidVector)
    }

    /// Returns whether this is `regclass` or another alias of `oid`.
    #[must_use]
    pub fn is_oid_alias(self) -> bool {
        matches!(
            self,
            Self::REGCLASS
                | Self::REGTYPE
                | Self::REGPROC
                | Self::REGPROCEDURE
                | Self::REGNAMESPACE
                | Self::REGROLE
        )
    }

    /// Returns the SQL name, as `format_type` prints it, or the pinned name of an enum.
    #[must_use]
    pub fn format(self, modifier: Modifier) -> String {
        let modifier = match modifier {
            Modifier::None => String::new(),
            Modifier::Length(length) => format!("({length})"),
            Modifier::Numeric { precision, scale } => format!("({precision},{scale})"),
            Modifier::Precision(digits) => format!("({digits})"),
        };
        let zone = match self.base {
            BaseType::Time | BaseType::Timestamp => " without time zone",
            BaseType::Timestamptz => " with time zone",
            _ => "",
        };
        let brackets = if self.is_array { "[]" } else { "" };
        let schema = self.enum_oid().map(|oid| crate::enums::pinned_schema(oid) + ".");
        format!(
            "{}{}{modifier}{zone}{brackets}",
            schema.unwrap_or_default(),
            self.base.description().sql_name
        )
    }
}

impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.format(Modifier::None))
    }
}

/// The size of a variable-length header, which PostgreSQL adds to some `typmod`s.
const HEADER_BYTES: i32 = 4;
/// The bits of an interval's `typmod` that say that it has all fields.
const ALL_INTERVAL_FIELDS: i32 = 0x7fff << 16;
/// The greatest declared length of a `varchar` or `char`.
const LENGTH_MAX: i64 = 10 << 20;

impl Modifier {
    /// Validates the numbers in parentheses after a type name.
    ///
    /// # Errors
    /// 22023 if they are out of range, 42601 if the type takes none.
    pub fn new(ty: Type, numbers: &[i64]) -> Result<Self> {
        use BaseType::{Bpchar, Interval, Numeric, Time, Timestamp, Timestamptz, Varchar};
        let within =
            |what: &str, number: i64, min: i64, max: i64| match (min..=max).contains(&number) {
                true => Ok(number),
                false => Err(SqlError::new(
                    code::BAD_VALUE,
                    format!("{what} {number} must be between {min} and {max}"),
                )),
            };
        match (ty.base, numbers) {
            (_, []) => Ok(Self::None),
            (Varchar | Bpchar, [length]) => {
                Ok(Self::Length(within("length", *length, 1, LENGTH_MAX)? as u32))
            }
            (Numeric, [precision]) => Self::new(ty, &[*precision, 0]),
            (Numeric, [precision, scale]) => Ok(Self::Numeric {
                precision: within("NUMERIC precision", *precision, 1, 1000)? as u16,
                scale: within("NUMERIC scale", *scale, -1000, 1000)? as i16,
            }),
            (Time | Timestamp | Timestamptz | Interval, [digits]) => {
                Ok(Self::Precision(within("precision", (*digits).min(6), 0, 6)? as u8))
            }
            (Varchar | Bpchar | Numeric | Time | Timestamp | Timestamptz | Interval, _) => {
                Err(SqlError::new(code::BAD_VALUE, "invalid type modifier"))
            }
            _ => Err(SqlError::new(
                code::SYNTAX,
                format!("type modifier is not allowed for type \"{}\"", ty.name()),
            )),
        }
    }

    /// Returns the `atttypmod` of a column of this type and modifier.
    #[must_use]
    pub fn typmod(self, ty: Type) -> i32 {
        match self {
            Self::None => -1,
            Self::Length(length) => length.cast_signed().saturating_add(HEADER_BYTES),
            Self::Numeric { precision, scale } => {
                ((i32::from(precision) << 16) | (i32::from(scale) & 0x7ff)) + HEADER_BYTES
            }
            Self::Precision(digits) if ty.base == BaseType::Interval => {
                ALL_INTERVAL_FIELDS | i32::from(digits)
            }
            Self::Precision(digits) => digits.into(),
        }
    }

    /// Inverts [`Modifier::typmod`]. An invalid `typmod` gives no modifier.
    #[must_use]
    pub fn from_typmod(ty: Type, typmod: i32) -> Self {
        let packed = i64::from(typmod) - i64::from(HEADER_BYTES);
        let modifier = match ty.base {
            _ if typmod < 0 => return Self::None,
            BaseType::Varchar | BaseType::Bpchar => Self::new(ty, &[packed]),
            // The scale is a signed number of 11 bits.
            BaseType::Numeric => Self::new(ty, &[packed >> 16, ((packed & 0x7ff) ^ 0x400) - 0x400]),
            _ => Self::new(ty, &[(typmod & 0xffff).into()]),
        };
        modifier.unwrap_or_default()
    }
}
