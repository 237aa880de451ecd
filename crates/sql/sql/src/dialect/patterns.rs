//! Translates PostgreSQL's date and time format patterns (`YYYY-MM-DD`) to DataFusion's
//! (`%Y-%m-%d`).

use crate::error::SqlError;
use datafusion::arrow::array::{AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Documentation, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature,
};
use datafusion::prelude::SessionContext;
use std::sync::Arc;

/// PostgreSQL's patterns with their DataFusion equivalents, or `None` if unsupported. A pattern
/// comes before any of its prefixes.
const PATTERNS: &[(&str, Option<&str>)] = &[
    ("FMMonth", Some("%B")),
    ("FMDay", Some("%A")),
    ("FMYYYY", Some("%-Y")),
    ("FMMM", Some("%-m")),
    ("FMDDD", Some("%-j")),
    ("FMDD", Some("%-d")),
    ("FMHH24", Some("%-H")),
    ("FMHH12", Some("%-I")),
    ("FMHH", Some("%-I")),
    ("FMMI", Some("%-M")),
    ("FMSS", Some("%-S")),
    ("FM", None),
    ("Month", None),
    ("month", None),
    ("MONTH", None),
    ("Mon", Some("%b")),
    ("MON", None),
    ("Day", None),
    ("day", None),
    ("DAY", None),
    ("Dy", Some("%a")),
    ("DY", None),
    ("Y,YYY", None),
    ("IYYY", Some("%G")),
    ("YYYY", Some("%Y")),
    ("yyyy", Some("%Y")),
    ("YYY", None),
    ("YY", Some("%y")),
    ("yy", Some("%y")),
    ("IDDD", None),
    ("DDD", Some("%j")),
    ("DD", Some("%d")),
    ("dd", Some("%d")),
    ("ID", Some("%u")),
    ("IW", Some("%V")),
    ("HH24", Some("%H")),
    ("hh24", Some("%H")),
    ("HH12", Some("%I")),
    ("hh12", Some("%I")),
    ("HH", Some("%I")),
    ("hh", Some("%I")),
    ("MI", Some("%M")),
    ("mi", Some("%M")),
    ("MM", Some("%m")),
    ("mm", Some("%m")),
    ("MS", Some("%3f")),
    ("ms", Some("%3f")),
    ("US", Some("%6f")),
    ("us", Some("%6f")),
    ("SSSS", None),
    ("SS", Some("%S")),
    ("ss", Some("%S")),
    ("AM", Some("%p")),
    ("PM", Some("%p")),
    ("am", Some("%P")),
    ("pm", Some("%P")),
    ("A.M.", None),
    ("P.M.", None),
    ("TZH", None),
    ("TZM", None),
    ("TZ", Some("UTC")),
    ("OF", Some("+00")),
    ("Q", Some("%q")),
    ("WW", None),
    ("W", None),
    ("CC", None),
    ("BC", None),
    ("AD", None),
    ("RM", None),
    ("TH", None),
    ("th", None),
    ("SP", None),
    ("TM", None),
    ("J", None),
    ("I", None),
    ("Y", None),
    ("D", None),
];

/// Translates a PostgreSQL format string to a DataFusion one.
fn translate(pattern: &str) -> Result<String, SqlError> {
    let mut out = String::with_capacity(pattern.len() + 8);
    let mut rest = pattern;
    while let Some(ch) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix('"') {
            let (text, tail) = quoted.split_once('"').unwrap_or((quoted, ""));
            out.push_str(&text.replace('%', "%%"));
            rest = tail;
            continue;
        }
        match PATTERNS.iter().find(|(of, _)| rest.starts_with(of)) {
            Some((of, Some(specifier))) => {
                out.push_str(specifier);
                rest = rest.get(of.len()..).unwrap_or_default();
            }
            Some((of, None)) => {
                let message = format!("date/time format pattern \"{of}\" is not supported");
                let hint = "for month and day names use FMMonth, Mon, FMDay or Dy; put literal \
                        text in double quotes";
                return Err(SqlError::not_supported(message).hint(hint));
            }
            None => {
                if ch == '%' {
                    out.push('%');
                }
                out.push(ch);
                rest = rest.get(ch.len_utf8()..).unwrap_or_default();
            }
        }
    }
    Ok(out)
}

/// Wraps a DataFusion function so that all arguments after the first are PostgreSQL patterns.
#[derive(Debug, PartialEq, Eq, Hash)]
struct PatternFunction(Arc<ScalarUDF>);

impl ScalarUDFImpl for PatternFunction {
    fn name(&self) -> &str {
        self.0.name()
    }

    /// Claims the aliases too; otherwise they would still resolve to DataFusion's function.
    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.0.return_field_from_args(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        for pattern in args.args.iter_mut().skip(1) {
            *pattern = match &*pattern {
                ColumnarValue::Scalar(value) => {
                    let text = value.try_as_str().flatten().map(translate).transpose()?;
                    ColumnarValue::Scalar(ScalarValue::Utf8(text))
                }
                ColumnarValue::Array(array) => {
                    let texts = cast(array, &DataType::Utf8)?;
                    let texts = texts.as_string::<i32>();
                    let texts = texts.iter().map(|text| text.map(translate).transpose());
                    ColumnarValue::Array(Arc::new(texts.collect::<Result<StringArray, _>>()?))
                }
            };
        }
        self.0.invoke_with_args(args)
    }
}

/// Replaces DataFusion's formatting functions with ones that take PostgreSQL patterns.
pub(super) fn register(context: &SessionContext) -> Result<()> {
    for name in ["to_char", "to_date", "to_timestamp"] {
        let function = context.state().scalar_functions().get(name).cloned();
        if let Some(function) = function {
            context.register_udf(ScalarUDF::from(PatternFunction(function)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_translated_or_refused_by_name() {
        for (pattern, expected) in [
            ("YYYY-MM-DD HH24:MI:SS", "%Y-%m-%d %H:%M:%S"),
            ("YYYY-MM-DD\"T\"HH24:MI:SS.MS\"Z\"", "%Y-%m-%dT%H:%M:%S.%3fZ"),
            ("DD Mon YY, 100%", "%d %b %y, 100%%"),
            ("FMMonth FMDD, IYYY-IW", "%B %-d, %G-%V"),
        ] {
            assert_eq!(translate(pattern).unwrap(), expected, "{pattern}");
        }
        for pattern in ["Month", "MON", "J", "DDth"] {
            assert_eq!(translate(pattern).unwrap_err().code, "0A000", "{pattern}");
        }
    }
}
