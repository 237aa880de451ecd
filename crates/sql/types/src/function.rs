//! The description of a function, operator or aggregate: one overload, as a row of `pg_proc`.

use crate::{
    Array, Date, Datum, Environment, Interval, Json, Numeric, Result, SqlError, Time, Timestamp,
    Type,
};

/// The declared type of an argument or result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Param {
    /// Exactly this type.
    Of(Type),
    /// `"any"`: each argument keeps its own type, and an unknown one becomes `text`.
    Any,
    /// `anyelement`.
    Element,
    /// `anynonarray`.
    NonArray,
    /// `anyenum`.
    Enum,
    /// `anyarray`.
    Array,
    /// `anycompatible`.
    Compatible,
    /// `anycompatiblearray`.
    CompatibleArray,
}

/// On what a result depends, besides the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    /// On nothing. Calls with constant arguments are evaluated during planning.
    Immutable,
    /// On the statement's settings, time or snapshot.
    Stable,
    /// It may differ for each call, or the call has side effects.
    Volatile,
}

/// One call of a function.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The statement's context.
    pub env: &'a dyn Environment,
    /// The arguments, coerced to `types`. Variadic ones are listed individually.
    pub args: &'a [Datum],
    /// The resolved type of each argument.
    pub types: &'a [Type],
    /// The resolved type of the result.
    pub result: Type,
}

/// The implementation of a function that returns one value.
pub type ScalarFn = fn(&Call<'_>) -> Result<Datum>;

/// The rows of a set-returning function, computed on demand. Each has one value per column.
pub type RowSet = Box<dyn Iterator<Item = Result<Vec<Datum>>> + Send>;

/// The state of an aggregate for one group.
pub trait Accumulator: Send {
    /// Adds a row. If the function is strict, rows with a NULL argument are not passed.
    ///
    /// # Errors
    /// Fails on overflow or an invalid argument.
    fn add(&mut self, call: &Call<'_>) -> Result<()>;

    /// Returns the result so far; windows call it between rows. `call.args` is empty, and
    /// `call.types` is as in `add`.
    ///
    /// # Errors
    /// Fails on overflow.
    fn finish(&self, call: &Call<'_>) -> Result<Datum>;

    /// Returns the memory that the state holds, in constant time.
    fn heap_bytes(&self) -> usize {
        0
    }
}

/// The window functions that are not aggregates. The executor implements them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are PostgreSQL's function names")]
pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
}

/// The kind and implementation of a function.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// Returns one value.
    Scalar(ScalarFn),
    /// Returns rows, whose columns are [`Function::columns`].
    Set(fn(&Call<'_>) -> Result<RowSet>),
    /// An aggregate.
    Aggregate(fn() -> Box<dyn Accumulator>),
    /// An aggregate with `WITHIN GROUP`, whose last parameter is the ordered one. It receives the
    /// other arguments and the group's sorted values without NULLs.
    OrderedSet(fn(&Call<'_>, &[Datum]) -> Result<Datum>),
    /// A window function.
    Window(WindowFunction),
    /// An overload of PostgreSQL that is refused. It is listed so that resolution does not choose
    /// another overload in its place.
    Unsupported,
}

/// One overload of a function or operator. A prefix operator has one parameter.
#[derive(Clone, Debug)]
pub struct Function {
    /// The function name, or the operator's symbol.
    pub name: &'static str,
    /// The parameter types.
    pub params: Vec<Param>,
    /// The parameter names, for `name => value`, if it has any.
    pub param_names: &'static [&'static str],
    /// The defaults of the last parameters, as the text of their values.
    pub defaults: &'static [&'static str],
    /// Whether the last parameter stands for one or more arguments.
    pub is_variadic: bool,
    /// The result type; `record` if there are several `columns`.
    pub result: Param,
    /// The named result columns (`OUT` parameters), if it has any.
    pub columns: Vec<(&'static str, Param)>,
    /// Whether a NULL argument gives NULL, or no rows, without a call.
    pub is_strict: bool,
    /// On what the result depends.
    pub volatility: Volatility,
    /// The implementation.
    pub body: Body,
}

impl From<Type> for Param {
    fn from(ty: Type) -> Self {
        Self::Of(ty)
    }
}

impl Function {
    /// Describes a strict and immutable function. The other methods adjust that.
    pub fn new<P: Into<Param> + Copy>(
        name: &'static str,
        params: &[P],
        result: impl Into<Param>,
        body: Body,
    ) -> Self {
        Self {
            name,
            params: params.iter().map(|param| (*param).into()).collect(),
            param_names: &[],
            defaults: &[],
            is_variadic: false,
            result: result.into(),
            columns: Vec::new(),
            is_strict: true,
            volatility: Volatility::Immutable,
            body,
        }
    }

    /// Describes a strict and immutable scalar function whose types are not polymorphic.
    #[must_use]
    pub fn scalar(name: &'static str, params: &[Type], result: Type, body: ScalarFn) -> Self {
        Self::new(name, params, result, Body::Scalar(body))
    }

    /// Marks the function as [stable](Volatility::Stable).
    #[must_use]
    pub fn stable(self) -> Self {
        Self { volatility: Volatility::Stable, ..self }
    }

    /// Marks the function as [volatile](Volatility::Volatile).
    #[must_use]
    pub fn volatile(self) -> Self {
        Self { volatility: Volatility::Volatile, ..self }
    }

    /// Marks the function as called on NULL input.
    #[must_use]
    pub fn accepts_null(self) -> Self {
        Self { is_strict: false, ..self }
    }

    /// Marks the last parameter as variadic.
    #[must_use]
    pub fn variadic(self) -> Self {
        Self { is_variadic: true, ..self }
    }

    /// Names the parameters.
    #[must_use]
    pub fn named(self, param_names: &'static [&'static str]) -> Self {
        Self { param_names, ..self }
    }

    /// Gives defaults to the last parameters.
    #[must_use]
    pub fn with_defaults(self, defaults: &'static [&'static str]) -> Self {
        Self { defaults, ..self }
    }

    /// Names the result columns.
    #[must_use]
    pub fn with_columns(self, columns: &[(&'static str, Param)]) -> Self {
        Self { columns: columns.to_vec(), ..self }
    }
}

macro_rules! accessors {
    ($($name:ident -> $result:ty { $pattern:pat => $value:expr })*) => {
        $(
            #[doc = concat!("Returns an argument as `", stringify!($result), "`.")]
            ///
            /// # Errors
            /// XX000 if it is missing, NULL or of another type.
            pub fn $name(&self, index: usize) -> Result<$result> {
                match self.args.get(index) {
                    Some($pattern) => Ok($value),
                    _ => Err(wrong_argument(index)),
                }
            }
        )*
    };
}

impl<'a> Call<'a> {
    accessors! {
        arg -> &'a Datum { value => value }
        bool -> bool { Datum::Bool(value) => *value }
        int -> i64 { Datum::Int(value) => *value }
        float -> f64 { Datum::Float(value) => *value }
        numeric -> &'a Numeric { Datum::Numeric(value) => value }
        text -> &'a str { Datum::Text(value) | Datum::Bpchar(value) => value }
        bytes -> &'a [u8] { Datum::Bytes(value) => value }
        date -> Date { Datum::Date(value) => *value }
        time -> Time { Datum::Time(value) => *value }
        timestamp -> Timestamp { Datum::Timestamp(value) => *value }
        interval -> Interval { Datum::Interval(value) => *value }
        jsonb -> &'a Json { Datum::Jsonb(value) => value }
        array -> &'a Array { Datum::Array(value) => value }
    }

    /// Returns the type of an argument.
    ///
    /// # Errors
    /// XX000 if it is missing.
    pub fn ty(&self, index: usize) -> Result<Type> {
        self.types.get(index).copied().ok_or_else(|| wrong_argument(index))
    }

    /// Returns whether an argument is NULL or missing.
    #[must_use]
    pub fn is_null(&self, index: usize) -> bool {
        self.args.get(index).is_none_or(Datum::is_null)
    }

    /// Reads an argument with an accessor such as [`Call::int`], unless it is NULL or missing.
    ///
    /// # Errors
    /// XX000 if it is of another type.
    pub fn optional<T>(
        &self,
        index: usize,
        read: fn(&Self, usize) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.is_null(index) { Ok(None) } else { read(self, index).map(Some) }
    }

    /// Returns the arguments with their types.
    pub fn typed_args(&self) -> impl Iterator<Item = (&'a Datum, Type)> + use<'a> {
        self.args.iter().zip(self.types.iter().copied())
    }
}

#[cold]
fn wrong_argument(index: usize) -> SqlError {
    SqlError::internal(format!("argument {index} of a function does not have its declared type"))
}

/// Returns the rows of a set-returning function that has one column.
pub fn single_column(values: impl IntoIterator<Item = Datum, IntoIter: Send + 'static>) -> RowSet {
    Box::new(values.into_iter().map(|value| Ok(vec![value])))
}
