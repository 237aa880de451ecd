//! The values that generated statements use: ordinary ones first, then ties, extremes, and instants
//! around changes of daylight saving time.

use kanjo_sql_types::{BaseType, Type};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

pub const ZONES: &str = "UTC¦Asia/Tokyo¦America/New_York¦Europe/London¦Asia/Kathmandu¦Australia/Lord_Howe¦America/Sao_Paulo";
const SMALL: &str = "1¦2¦0¦-1¦3¦7¦-3¦12";
const TEXTS: &str = "abc¦a¦¦ Ab c ¦b¦ABC¦1000-200-30¦Émile¦山田¦a,b,,c¦it's¦12¦a%b_c¦x\\y¦-";
const JSONS: &str = r#"{"a": 1, "b": [1, 2.50, null]}¦[1, "a", {"b": true}]¦{}¦[]¦1.50¦"a"¦null¦true¦{"b":{"a":null},"a":"x","a":2}¦7"#;

/// A deterministic source of choices.
pub struct Dice(ChaCha8Rng);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    /// Picks one of the alternatives that `¦` separates. The first ones are more likely.
    pub fn word<'a>(&mut self, alternatives: &'a str) -> &'a str {
        let words: Vec<&str> = alternatives.split('¦').collect();
        let count = if self.one_in(3) { words.len().min(4) } else { words.len() };
        words[self.below(count)]
    }

    /// Returns a string literal for a value of the type, or `None` if the type has no samples.
    pub fn untyped(&mut self, ty: Type) -> Option<String> {
        let text = match ty.element().filter(|_| ty.is_array) {
            None => self.text(ty)?,
            Some(element) => {
                values(element.base)?;
                let mut element = |_| match self.text(element).filter(|_| !self.one_in(8)) {
                    Some(text) => {
                        format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
                    }
                    None => "NULL".to_owned(),
                };
                let elements: Vec<String> = (0..4).map(&mut element).collect();
                format!("{{{}}}", elements[..self.below(5)].join(","))
            }
        };
        Some(quote(&text))
    }

    fn text(&mut self, ty: Type) -> Option<String> {
        if ty == Type::NUMERIC && self.one_in(3) {
            let (sign, whole, places) =
                (self.word("¦¦-"), self.0.next_u64() >> self.below(64), self.below(9));
            return Some(format!(
                "{sign}{whole}.{}",
                &format!("{:09}", self.0.next_u32())[..places]
            ));
        }
        Some(self.word(values(ty.base)?).to_owned())
    }

    /// Returns a value of the type, with a cast, and sometimes NULL.
    pub fn typed(&mut self, ty: Type) -> Option<String> {
        let value = self.untyped(ty)?;
        Some(format!("{}::{}", if self.one_in(14) { "NULL" } else { &value }, cast_name(ty)))
    }
}

pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub fn cast_name(ty: Type) -> String {
    format!("\"{}\"", ty.name())
}

fn values(ty: BaseType) -> Option<&'static str> {
    Some(match ty {
        BaseType::Bool => "true¦false",
        BaseType::Int2 => "1¦2¦0¦-1¦7¦100¦-12¦32767¦-32768",
        BaseType::Int4 => "1¦2¦3¦0¦-1¦12¦30¦365¦-7¦2026¦100000¦2147483647¦-2147483648",
        BaseType::Int8 => {
            "1¦2¦0¦-1¦15000¦-1875¦3000000000¦9007199254740993¦9223372036854775807¦-9223372036854775808"
        }
        BaseType::Float4 => "1.5¦2¦0¦-0.25¦0.1¦2.5¦1e10¦3.4e38¦NaN¦Infinity",
        BaseType::Float8 => "0.5¦2¦1.5¦0¦-2.5¦0.1¦1¦86400.5¦1e15¦1e-7¦1e308¦NaN¦-Infinity",
        BaseType::Numeric => {
            "1.5¦2¦0.05¦0¦1.50¦-2.5¦33.33¦1.005¦100.00¦149.87654321¦0.000000000123¦99999999999999999999.995¦-1¦NaN¦Infinity"
        }
        BaseType::Text | BaseType::Varchar | BaseType::Bpchar | BaseType::Name => TEXTS,
        BaseType::Char => "a¦r¦Z",
        BaseType::Bytea => "\\x616263¦\\x61¦\\x¦\\x00ff10¦\\x5c27¦\\x62",
        BaseType::Uuid => {
            "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11¦00000000-0000-0000-0000-000000000000¦{FFEEBC999C0B4EF8BB6D6BB9BD380A11}"
        }
        BaseType::Date => {
            "2026-01-31¦2026-03-08¦2024-02-29¦2026-12-31¦2027-01-01¦2018-11-04¦1970-01-01¦0001-01-01¦9999-12-31¦\
             0044-03-15 BC¦infinity¦2026-04-01T00:00:00.000+09:00"
        }
        BaseType::Time => "09:30:00¦00:00:00¦23:59:59.999999¦12:00:00.5¦24:00:00",
        BaseType::Timestamp => {
            "2026-01-31 15:00:00¦2026-03-08 02:30:00¦2026-11-01 01:30:00¦2024-02-29 23:59:59.999999¦2026-01-01 00:00:00¦\
             1969-12-31 23:59:59.5¦0001-01-01 00:00¦9999-12-31 23:59:59¦-infinity"
        }
        BaseType::Timestamptz => {
            "2026-01-31 15:00:00+00¦2026-02-01 00:00+09¦2026-03-08 06:59:59+00¦2026-11-01 05:30:00.123456+00¦\
             2026-03-29 01:30¦2026-12-31 23:30-05¦1883-11-18 12:00+00¦9999-12-31 23:59:59+00¦infinity"
        }
        BaseType::Interval => {
            "1 day¦1 mon¦24 hours¦30 days¦0¦-1 year 2 mons -3 days 04:05:06.5¦90 minutes¦1.5 months¦-00:00:00.000001¦1000 years"
        }
        BaseType::Json | BaseType::Jsonb => JSONS,
        BaseType::Jsonpath => {
            "$.a¦$[*]¦$.b[1 to last]¦$.a == 1¦strict $.b.a¦$.* ? (@ > 1 || @ == \"x\")¦$.size()¦exists($[2].b)"
        }
        BaseType::Oid => "1¦2¦0¦4294967295",
        BaseType::Xid => "3¦4",
        BaseType::AclItem => "operator=r/operator¦=r/operator",
        BaseType::Int2Vector | BaseType::OidVector => "1 2¦3¦1 2 3",
        _ => return None,
    })
}

/// Returns the meaningful values of an argument that is a unit, a pattern or a size.
pub fn domain(function: &str, position: usize, ty: Type) -> Option<&'static str> {
    let is_integer =
        matches!(ty.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8) && !ty.is_array;
    let is_text = ty == Type::TEXT;
    let is_regex = function.starts_with("regexp_") || ["~", "~*", "!~", "!~*"].contains(&function);
    Some(match (function, position) {
        ("extract" | "date_part" | "date_trunc", 0) => {
            "year¦month¦day¦hour¦minute¦second¦quarter¦week¦epoch¦dow¦isodow¦doy¦isoyear¦century¦decade¦milliseconds¦timezone"
        }
        ("timezone", 0) | ("date_trunc", 2) | ("make_timestamptz", 6) if is_text => ZONES,
        ("to_char", 1) => {
            "YYYY-MM-DD HH24:MI:SS¦FM999,999,990.00¦9999.99¦DD Mon YYYY¦FMDay, FMMonth FMDDth¦IYYY-IW-ID¦HH12:MI AM TZ¦YYYY\"Q\"Q¦\
             S000.0¦999D99MI¦FM9990.099¦99999PR¦US MS OF"
        }
        ("to_date" | "to_timestamp", 0) if is_text => {
            "2026-01-31¦2026-02-30¦31.01.2026¦20260131¦2026-03-08 02:30:00"
        }
        ("to_date" | "to_timestamp", 1) => "YYYY-MM-DD¦DD.MM.YYYY¦YYYYMMDD¦YYYY-MM-DD HH24:MI:SS",
        ("to_number", 0) => "1,234.50¦-12.345¦12¦",
        ("to_number", 1) => "9,999.99¦S99.9¦999",
        ("encode" | "decode", 1) => "hex¦base64¦escape",
        ("decode", 0) => "6162¦YWJj¦a\\000",
        ("convert_to" | "convert_from", 1) => "UTF8",
        (_, 2) if function.starts_with("jsonb_path_") => "{}¦{\"x\": 1}",
        ("format", 0) => "%s and %s¦%I.%L¦%2$s %1$5s%%¦%-4s|¦100%%",
        ("like_escape" | "similar_to_escape", 1) => "!¦¦\\",
        ("~~" | "!~~" | "~~*" | "!~~*", 1) if is_text => "a%¦%b%¦_b_¦%¦%\\_c¦é%¦",
        (_, 1) if is_regex && is_text => {
            "a¦^[A-Z]¦\\d+¦(a)(b)?¦a|ab|abc¦[[:alpha:]]+¦\\s*¦.$¦,¦(\\w+)-(\\w+)¦b*?"
        }
        ("regexp_replace", 2) => "x¦\\1¦[\\&]¦",
        _ if is_regex && position >= 2 && is_text => "i¦g¦¦gi",
        _ if is_regex && is_integer => SMALL,
        ("make_date" | "make_timestamp" | "make_timestamptz", 0) => "2026¦2024¦1¦-44",
        ("make_date" | "make_time" | "make_timestamp" | "make_timestamptz", _)
            if ty != Type::TEXT =>
        {
            "1¦2¦11¦8¦31"
        }
        ("^" | "power" | "pow", 1) | ("exp", 0) => "2¦0.5¦-1¦0¦10¦360¦-2.5",
        ("percentile_cont" | "percentile_disc", 0) if ty.is_array => "{0.5,0.9}¦{0,1,NULL}",
        ("percentile_cont" | "percentile_disc", 0) => "0.5¦0.9¦0¦1",
        ("generate_series", 0 | 1)
            if matches!(ty.base, BaseType::Timestamp | BaseType::Timestamptz) =>
        {
            "2026-01-31¦2026-05-01¦2026-03-07 12:00"
        }
        ("generate_series", 2) if ty == Type::INTERVAL => "1 mon¦7 days¦-36 hours",
        ("generate_series" | "factorial", _) => SMALL,
        // PostgreSQL 15 lets large fields wrap around, where Kanjo reports the overflow.
        ("make_interval", _) => SMALL,
        ("repeat" | "lpad" | "rpad" | "round" | "trunc" | "array_fill", 1) if is_integer => SMALL,
        (_, 1) if function.contains("json") && ty == Type::TEXT.array() => {
            "{a}¦{b,0}¦{1}¦{b,-1}¦{}"
        }
        _ => return None,
    })
}
