//! The keywords that restrict names (appendix C of the PostgreSQL manual).

/// What a word can name without quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reservation {
    /// Anything.
    None,
    /// Anything but a function or type.
    NotFunction,
    /// Only a function or type.
    OnlyFunction,
    /// Nothing.
    Full,
}

/// Returns what a word in lower case can name.
#[rustfmt::skip]
#[must_use]
pub fn reservation(word: &str) -> Reservation {
    match word {
        "between" | "bigint" | "bit" | "boolean" | "char" | "character" | "coalesce" | "dec"
        | "decimal" | "exists" | "extract" | "float" | "greatest" | "grouping" | "inout" | "int"
        | "integer" | "interval" | "least" | "national" | "nchar" | "none" | "normalize" | "nullif"
        | "numeric" | "out" | "overlay" | "position" | "precision" | "real" | "row" | "setof"
        | "smallint" | "substring" | "time" | "timestamp" | "treat" | "trim" | "values" | "varchar"
        | "xmlattributes" | "xmlconcat" | "xmlelement" | "xmlexists" | "xmlforest" | "xmlnamespaces"
        | "xmlparse" | "xmlpi" | "xmlroot" | "xmlserialize" | "xmltable" => Reservation::NotFunction,
        "authorization" | "binary" | "collation" | "concurrently" | "cross" | "current_schema"
        | "freeze" | "full" | "ilike" | "inner" | "is" | "isnull" | "join" | "left" | "like"
        | "natural" | "notnull" | "outer" | "overlaps" | "right" | "similar" | "tablesample"
        | "verbose" => Reservation::OnlyFunction,
        "all" | "analyse" | "analyze" | "and" | "any" | "array" | "as" | "asc" | "asymmetric"
        | "both" | "case" | "cast" | "check" | "collate" | "column" | "constraint" | "create"
        | "current_catalog" | "current_date" | "current_role" | "current_time" | "current_timestamp"
        | "current_user" | "default" | "deferrable" | "desc" | "distinct" | "do" | "else" | "end"
        | "except" | "false" | "fetch" | "for" | "foreign" | "from" | "grant" | "group" | "having"
        | "in" | "initially" | "intersect" | "into" | "lateral" | "leading" | "limit" | "localtime"
        | "localtimestamp" | "not" | "null" | "offset" | "on" | "only" | "or" | "order" | "placing"
        | "primary" | "references" | "returning" | "select" | "session_user" | "some" | "symmetric"
        | "table" | "then" | "to" | "trailing" | "true" | "union" | "unique" | "user" | "using"
        | "variadic" | "when" | "where" | "window" | "with" => Reservation::Full,
        _ => Reservation::None,
    }
}

/// Quotes a name if it would otherwise be folded or read as a keyword.
#[must_use]
pub fn quote_identifier(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '_'))
        && reservation(name) == Reservation::None;
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}
