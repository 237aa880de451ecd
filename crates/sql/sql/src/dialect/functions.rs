//! PostgreSQL functions on `jsonb`, `uuid` and arrays that DataFusion lacks.

use super::json::{Json, quoted};
use super::types::{JSONB, UUID, has_wire_type, with_wire_type};
use super::{arrays, types};
use crate::error::{SqlError, code};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray as _, BooleanArray, Int32Array, ListBuilder, StringArray,
    StringBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The return type of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReturnType {
    Text,
    /// Text that is tagged with another wire type.
    Marked(&'static str),
    Texts,
    Boolean,
    Count,
}

impl ReturnType {
    fn field(self, name: &str) -> Field {
        let of = |data_type| Field::new(name, data_type, true);
        match self {
            Self::Text => of(DataType::Utf8),
            Self::Marked(mark) => with_wire_type(of(DataType::Utf8), mark),
            Self::Texts => of(DataType::new_list(DataType::Utf8, true)),
            Self::Boolean => of(DataType::Boolean),
            Self::Count => of(DataType::Int32),
        }
    }
}

/// The arguments of a function for one row; `None` is NULL.
type Row<'a> = &'a [Option<&'a str>];

/// The elements of a text array; `None` is NULL.
type Texts = Vec<Option<String>>;

/// The implementation of a function.
#[derive(Clone, Copy)]
enum Kernel {
    /// Strict: the result is NULL if any argument is NULL.
    Text(fn(&[&str]) -> Result<Option<String>, SqlError>),
    Boolean(fn(&[&str]) -> Result<Option<bool>, SqlError>),
    Count(fn(&[&str]) -> Result<Option<i32>, SqlError>),
    Texts(fn(&[&str]) -> Result<Option<Texts>, SqlError>),
    /// Receives its arguments as JSON, including NULLs.
    Json(fn(Row<'_>) -> Result<Option<String>, SqlError>),
    /// Generates a new value for each row.
    Generator(fn() -> Result<String, SqlError>),
}

/// A scalar function over text arguments.
pub(super) struct Function {
    name: &'static str,
    returns: ReturnType,
    kernel: Kernel,
    signature: Signature,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.field(self.name).data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(self.returns.field(self.name)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = !matches!(self.kernel, Kernel::Generator(_))
            && args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { args.number_rows };
        let columns = args.args.iter().zip(&args.arg_fields).map(|(arg, field)| {
            let array = arg.to_array(rows)?;
            match self.kernel {
                Kernel::Json(_) => Ok(as_json(&array, field)?),
                _ => texts(&array),
            }
        });
        let columns = columns.collect::<Result<Vec<StringArray>>>()?;
        let output = self.rows(&columns, rows)?;
        if is_constant {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&output, 0)?));
        }
        Ok(ColumnarValue::Array(output))
    }
}

impl Function {
    fn rows(&self, columns: &[StringArray], rows: usize) -> Result<ArrayRef, SqlError> {
        let row = |at: usize| -> Vec<Option<&str>> {
            columns.iter().map(|column| column.is_valid(at).then(|| column.value(at))).collect()
        };
        let whole = |at: usize| row(at).into_iter().collect::<Option<Vec<&str>>>();
        /// Applies a strict function to all rows.
        fn all<'a, T, C: FromIterator<Option<T>>>(
            rows: usize,
            whole: impl Fn(usize) -> Option<Vec<&'a str>>,
            kernel: impl Fn(&[&str]) -> Result<Option<T>, SqlError>,
        ) -> Result<C, SqlError> {
            (0..rows).map(|at| whole(at).map_or(Ok(None), |row| kernel(&row))).collect()
        }
        Ok(match self.kernel {
            Kernel::Text(kernel) => Arc::new(all::<_, StringArray>(rows, whole, kernel)?),
            Kernel::Boolean(kernel) => Arc::new(all::<_, BooleanArray>(rows, whole, kernel)?),
            Kernel::Count(kernel) => Arc::new(all::<_, Int32Array>(rows, whole, kernel)?),
            Kernel::Json(kernel) => {
                let output = (0..rows).map(|at| kernel(&row(at)));
                Arc::new(output.collect::<Result<StringArray, SqlError>>()?)
            }
            Kernel::Generator(kernel) => {
                let output = (0..rows).map(|_| kernel().map(Some));
                Arc::new(output.collect::<Result<StringArray, SqlError>>()?)
            }
            Kernel::Texts(kernel) => {
                let lists: Vec<_> = all(rows, whole, kernel)?;
                let mut builder = ListBuilder::new(StringBuilder::new());
                for list in lists {
                    let is_valid = list.is_some();
                    list.into_iter().flatten().for_each(|text| {
                        builder.values().append_option(text);
                    });
                    builder.append(is_valid);
                }
                Arc::new(builder.finish())
            }
        })
    }
}

fn texts(array: &ArrayRef) -> Result<StringArray> {
    Ok(cast(array, &DataType::Utf8)?.as_string::<i32>().clone())
}

/// Converts values to JSON: numbers and Booleans unquoted, other scalars as strings.
fn as_json(array: &ArrayRef, field: &Field) -> Result<StringArray> {
    if let DataType::List(element) = array.data_type() {
        let lists = array.as_list::<i32>();
        let output = (0..lists.len()).map(|at| {
            if lists.is_null(at) {
                return Ok(None);
            }
            let values = as_json(&lists.value(at), element)?;
            let values: Vec<&str> = values.iter().map(|value| value.unwrap_or("null")).collect();
            Ok(Some(format!("[{}]", values.join(", "))))
        });
        return output.collect();
    }
    let is_bare = array.data_type().is_numeric()
        || *array.data_type() == DataType::Boolean
        || has_wire_type(field, JSONB);
    let shown = crate::protocol::encode::texts(array, field).map_err(DataFusionError::from)?;
    let json = |text: String| match array.data_type() {
        DataType::Boolean => (if text == "t" { "true" } else { "false" }).to_owned(),
        DataType::Timestamp(..) => quoted(&text.replacen(' ', "T", 1).replace("+00", "+00:00")),
        // NaN and the infinities are not JSON numbers.
        data_type if data_type.is_floating() && text.contains(['N', 'I']) => quoted(&text),
        _ if is_bare => text,
        _ => quoted(&text),
    };
    Ok(shown.into_iter().map(|text| text.map(json)).collect())
}

fn function(
    name: &'static str,
    returns: ReturnType,
    kernel: Kernel,
    arguments: Option<usize>,
) -> ScalarUDF {
    let volatility = match kernel {
        Kernel::Generator(_) => Volatility::Volatile,
        _ => Volatility::Immutable,
    };
    let signature = match arguments {
        Some(0) => Signature::nullary(volatility),
        Some(count) => Signature::any(count, volatility),
        None => Signature::variadic_any(volatility),
    };
    ScalarUDF::from(Function { name, returns, kernel, signature })
}

/// Names of the functions that operators are rewritten to, chosen not to clash with names that
/// users call.
pub(super) mod named {
    pub(crate) const GET: &str = "jsonb_object_field";
    pub(crate) const GET_TEXT: &str = "jsonb_object_field_text";
    pub(crate) const ELEMENT: &str = "jsonb_array_element";
    pub(crate) const ELEMENT_TEXT: &str = "jsonb_array_element_text";
    pub(crate) const PATH: &str = "jsonb_path_at";
    pub(crate) const PATH_TEXT: &str = "jsonb_path_text_at";
    pub(crate) const CONTAINS: &str = "jsonb_contains";
    pub(crate) const EXISTS: &str = "jsonb_exists";
    pub(crate) const CONCAT: &str = "jsonb_concat";
    pub(crate) const PLAIN: &str = "jsonb_plain";
    pub(crate) const UUID: &str = "uuid_of_text";
    pub(crate) const JSONB: &str = "jsonb_of_text";
    pub(crate) const ELEMENTS: &str = "jsonb_elements";
    pub(crate) const ELEMENTS_TEXT: &str = "jsonb_elements_text";
    pub(crate) const KEYS: &str = "jsonb_keys";
    pub(crate) const ARRAY: &str = "jsonb_of_array";
}

/// Returns all functions by name.
pub(super) fn all() -> BTreeMap<String, Arc<ScalarUDF>> {
    let all = accessors().into_iter().chain(element_functions()).chain(constructors());
    all.map(|function| (function.name().to_owned(), Arc::new(function))).collect()
}

fn found(value: Option<Json<'_>>) -> Option<String> {
    value.map(|value| value.raw().to_owned())
}

fn found_text(value: Option<Json<'_>>) -> Option<String> {
    value.and_then(Json::text).map(std::borrow::Cow::into_owned)
}

fn whole(text: &str) -> Result<i64, SqlError> {
    text.parse().map_err(|_| SqlError::new(code::BAD_TEXT, format!("invalid integer: {text}")))
}

/// Follows a path given as an array literal such as `{a,0,b}`.
fn path<'a>(value: Json<'a>, path: &str) -> Result<Option<Json<'a>>, SqlError> {
    let steps = arrays::elements(path)?;
    let steps = steps.iter().map(Option::as_deref).collect::<Option<Vec<&str>>>();
    Ok(steps.and_then(|steps| value.at(steps)))
}

/// Returns the functions that extract from or test JSON values.
fn accessors() -> Vec<ScalarUDF> {
    use ReturnType::{Boolean, Marked, Text};
    let text = |name, kernel, count| function(name, Text, Kernel::Text(kernel), Some(count));
    let json =
        |name, kernel, count| function(name, Marked(JSONB), Kernel::Text(kernel), Some(count));
    vec![
        json(named::GET, |a| Ok(found(of(a, 0)?.member(arg(a, 1)))), 2),
        text(named::GET_TEXT, |a| Ok(found_text(of(a, 0)?.member(arg(a, 1)))), 2),
        json(named::ELEMENT, |a| Ok(found(of(a, 0)?.element(whole(arg(a, 1))?))), 2),
        text(named::ELEMENT_TEXT, |a| Ok(found_text(of(a, 0)?.element(whole(arg(a, 1))?))), 2),
        json(named::PATH, |a| Ok(found(path(of(a, 0)?, arg(a, 1))?)), 2),
        text(named::PATH_TEXT, |a| Ok(found_text(path(of(a, 0)?, arg(a, 1))?)), 2),
        function(
            "jsonb_extract_path",
            Marked(JSONB),
            Kernel::Text(|a| Ok(found(of(a, 0)?.at(a.iter().skip(1).copied())))),
            None,
        ),
        function(
            "jsonb_extract_path_text",
            Text,
            Kernel::Text(|a| Ok(found_text(of(a, 0)?.at(a.iter().skip(1).copied())))),
            None,
        ),
        text("jsonb_typeof", |a| Ok(Some(of(a, 0)?.kind().to_owned())), 1),
        text(named::PLAIN, |a| Ok(Some(of(a, 0)?.canonical())), 1),
        function(
            named::CONTAINS,
            Boolean,
            Kernel::Boolean(|a| Ok(Some(of(a, 0)?.contains(of(a, 1)?)))),
            Some(2),
        ),
        function(
            named::EXISTS,
            Boolean,
            Kernel::Boolean(|a| {
                let (value, key) = (of(a, 0)?, arg(a, 1));
                let mut texts = value.elements().into_iter().filter(|of| of.kind() == "string");
                let is_text = value.kind() == "string" && value.text().as_deref() == Some(key);
                Ok(Some(
                    is_text
                        || value.member(key).is_some()
                        || texts.any(|text| text.text().as_deref() == Some(key)),
                ))
            }),
            Some(2),
        ),
    ]
}

/// Returns the functions on the elements of arrays and the keys of objects.
fn element_functions() -> Vec<ScalarUDF> {
    use ReturnType::{Count, Texts};
    vec![
        function(
            "jsonb_array_length",
            Count,
            Kernel::Count(|a| {
                let value = array(of(a, 0)?)?;
                Ok(i32::try_from(value.elements().len()).ok())
            }),
            Some(1),
        ),
        function(
            named::ELEMENTS,
            Texts,
            Kernel::Texts(|a| {
                let elements = array(of(a, 0)?)?.elements().into_iter();
                Ok(Some(elements.map(|value| Some(value.raw().to_owned())).collect()))
            }),
            Some(1),
        ),
        function(
            named::ELEMENTS_TEXT,
            Texts,
            Kernel::Texts(|a| {
                let elements = array(of(a, 0)?)?.elements().into_iter();
                Ok(Some(elements.map(|value| found_text(Some(value))).collect()))
            }),
            Some(1),
        ),
        function(
            named::KEYS,
            Texts,
            Kernel::Texts(|a| {
                let members = of(a, 0)?.members().into_iter();
                Ok(Some(members.map(|(key, _)| Some(key.into_owned())).collect()))
            }),
            Some(1),
        ),
    ]
}

/// Returns an argument. The signature guarantees the number of arguments.
fn arg<'a>(args: &[&'a str], at: usize) -> &'a str {
    args.get(at).copied().unwrap_or_default()
}

fn of<'a>(args: &[&'a str], at: usize) -> Result<Json<'a>, SqlError> {
    Json::parse(arg(args, at))
}

fn array(value: Json<'_>) -> Result<Json<'_>, SqlError> {
    match value.kind() {
        "array" => Ok(value),
        kind => Err(SqlError::new(
            code::BAD_VALUE,
            format!("expected a json array, found a json {kind}"),
        )),
    }
}

/// Returns the functions that construct values.
fn constructors() -> Vec<ScalarUDF> {
    let json = |name, kernel, count| function(name, ReturnType::Marked(JSONB), kernel, count);
    let build_object = Kernel::Json(|args| {
        let members = args.chunks(2).map(|pair| match pair {
            [Some(key), value] => {
                let key = Json::parse(key)?.text().unwrap_or_default().into_owned();
                Ok(format!("{}: {}", quoted(&key), value.unwrap_or("null")))
            }
            [None, _] => Err(SqlError::new(code::BAD_VALUE, "object key must not be null")),
            _ => {
                let message = "argument list must have even number of elements";
                Err(SqlError::new(code::BAD_VALUE, message))
            }
        });
        let members = members.collect::<Result<Vec<String>, SqlError>>()?;
        Ok(Some(format!("{{{}}}", members.join(", "))))
    });
    let build_array = Kernel::Json(|args| {
        let values: Vec<&str> = args.iter().map(|value| value.unwrap_or("null")).collect();
        Ok(Some(format!("[{}]", values.join(", "))))
    });
    let to_json = Kernel::Json(|args| Ok(args.first().copied().flatten().map(str::to_owned)));
    vec![
        json("jsonb_build_object", build_object, None),
        json("json_build_object", build_object, None),
        json("jsonb_build_array", build_array, None),
        json("json_build_array", build_array, None),
        json("to_jsonb", to_json, Some(1)),
        json("to_json", to_json, Some(1)),
        json(named::ARRAY, to_json, Some(1)),
        json(named::CONCAT, Kernel::Text(|a| Ok(Some(concat_json(of(a, 0)?, of(a, 1)?)))), Some(2)),
        json(
            named::JSONB,
            Kernel::Text(|a| Json::parse(arg(a, 0)).map(|value| Some(value.raw().to_owned()))),
            Some(1),
        ),
        function(
            named::UUID,
            ReturnType::Marked(UUID),
            Kernel::Text(|a| types::uuid(arg(a, 0)).map(Some)),
            Some(1),
        ),
        function(
            "gen_random_uuid",
            ReturnType::Marked(UUID),
            Kernel::Generator(types::new_uuid),
            Some(0),
        ),
    ]
}

/// Implements `||`: merges two objects, with the second one's keys taking precedence, or else
/// concatenates as arrays.
fn concat_json(one: Json<'_>, other: Json<'_>) -> String {
    if (one.kind(), other.kind()) == ("object", "object") {
        let added = other.members();
        let kept = one.members().into_iter();
        let kept = kept.filter(|(key, _)| !added.iter().any(|(new, _)| new == key));
        let members = kept.chain(added.iter().cloned());
        let members = members.map(|(key, value)| format!("{}: {}", quoted(&key), value.raw()));
        return format!("{{{}}}", members.collect::<Vec<String>>().join(", "));
    }
    let of = |value: Json<'_>| match value.kind() {
        "array" => value.elements().into_iter().map(|value| value.raw().to_owned()).collect(),
        _ => vec![value.raw().to_owned()],
    };
    let both: Vec<String> = [of(one), of(other)].concat();
    format!("[{}]", both.join(", "))
}
