//! The choice among the overloads of an operator (section 10.2) or function (section 10.3), and the
//! resolution of polymorphic types (section 38.2.5).

use super::coercion::{array_of, common_type, is_implicit};
use super::{Binder, mismatch};
use crate::bound::{CallForm, Expr, ExprKind};
use crate::catalog::QualifiedName;
use kanjo_sql_types::function::{Body, Function, Param};
use kanjo_sql_types::{Category, Result, SqlError, Type, builtins, code};

/// An overload that can take the arguments of a call.
struct Candidate {
    function: &'static Function,
    /// For each argument, the position of its parameter.
    positions: Vec<usize>,
    /// For each argument, the type of its parameter.
    params: Vec<Param>,
}

/// A chosen overload with its converted arguments.
pub(super) struct Resolved {
    pub function: &'static Function,
    pub args: Vec<Expr>,
    pub result: Type,
    /// The types of [`Function::columns`].
    pub columns: Vec<Type>,
}

/// The actual types that the polymorphic parameters of a call stand for.
#[derive(Default)]
struct Polymorphism {
    element: Option<Type>,
    array: Option<Type>,
    compatible: Option<Type>,
}

impl Polymorphism {
    /// Returns `None` if the arguments cannot be passed implicitly.
    fn infer(params: &[Param], inputs: &[Type]) -> Option<Self> {
        let (mut found, mut compatibles) = (Self::default(), Vec::new());
        let agree = |slot: &mut Option<Type>, ty: Type| *slot.get_or_insert(ty) == ty;
        for (param, input) in
            params.iter().zip(inputs.iter().copied()).filter(|(_, input)| *input != Type::UNKNOWN)
        {
            match param {
                Param::Of(ty) => is_implicit(input, *ty).then_some(())?,
                Param::Any => {}
                Param::Element | Param::NonArray | Param::Enum => {
                    agree(&mut found.element, input).then_some(())?
                }
                Param::Array => (agree(&mut found.element, input.element()?)
                    && agree(&mut found.array, input))
                .then_some(())?,
                Param::Compatible => compatibles.push(input),
                Param::CompatibleArray => compatibles.push(input.element()?),
            }
        }
        let common = common_type("", compatibles.iter().copied()).ok()?;
        found.compatible = Some(common);
        let is_array = found.element.is_some_and(|element| element.element().is_some());
        let is_enum = found.element.is_some_and(|element| element.category() == Category::Enum);
        (compatibles.iter().all(|ty| is_implicit(*ty, common))
            && (is_enum || !params.contains(&Param::Enum))
            && !(is_array && params.contains(&Param::NonArray)))
        .then_some(found)
    }

    fn actual(&self, param: Param) -> Result<Type> {
        let known = |ty: Option<Type>| {
            ty.ok_or_else(|| {
                mismatch("could not determine polymorphic type because input has type unknown")
            })
        };
        match param {
            Param::Of(ty) => Ok(ty),
            Param::Any => Ok(Type::TEXT),
            Param::Element | Param::NonArray | Param::Enum => known(self.element),
            Param::Array => self.array.map_or_else(|| array_of(known(self.element)?), Ok),
            Param::Compatible => known(self.compatible),
            Param::CompatibleArray => array_of(known(self.compatible)?),
        }
    }
}

impl Candidate {
    /// Matches `count` arguments, of which the last have `names`, to the parameters of a function.
    fn new(function: &'static Function, count: usize, names: &[String]) -> Option<Self> {
        let declared = function.params.len();
        let required = declared.saturating_sub(function.defaults.len());
        if count < required
            || (count > declared && !function.is_variadic)
            || (function.is_variadic && !names.is_empty())
        {
            return None;
        }
        let mut positions: Vec<usize> = (0..count - names.len()).collect();
        for name in names {
            let position = function.param_names.iter().position(|own| own == name)?;
            positions.push(Some(position).filter(|position| !positions.contains(position))?);
        }
        let param =
            |position: &usize| function.params.get(*position).or(function.params.last()).copied();
        let params = positions.iter().map(param).collect::<Option<_>>()?;
        (0..required).all(|position| positions.contains(&position)).then_some(Self {
            function,
            positions,
            params,
        })
    }

    fn is_exact(&self, inputs: &[Type]) -> bool {
        self.params.iter().zip(inputs).all(|(param, input)| *param == Param::Of(*input))
    }

    /// Counts the known arguments whose parameter passes a test.
    fn score(&self, inputs: &[Type], test: fn(Type, Type) -> bool) -> usize {
        let passes = |(param, input): &(&Param, &Type)| matches!(param, Param::Of(ty) if **input != Type::UNKNOWN && test(*ty, **input));
        self.params.iter().zip(inputs).filter(passes).count()
    }

    /// Returns the category of a parameter, and whether its type is preferred.
    fn class(&self, index: usize) -> (Category, bool) {
        match self.params.get(index) {
            Some(Param::Of(ty)) => (ty.category(), ty.is_preferred()),
            _ => (Category::Pseudo, false),
        }
    }
}

/// Narrows the overloads that do not match exactly. Several remain if the call is ambiguous.
fn best_matches(mut candidates: Vec<Candidate>, inputs: &[Type]) -> Vec<Candidate> {
    candidates.retain(|candidate| Polymorphism::infer(&candidate.params, inputs).is_some());
    let tests: [fn(Type, Type) -> bool; 2] = [
        |param, input| param == input,
        |param, input| {
            param == input || (param.is_preferred() && param.category() == input.category())
        },
    ];
    for test in tests {
        let best = candidates.iter().map(|candidate| candidate.score(inputs, test)).max();
        candidates.retain(|candidate| Some(candidate.score(inputs, test)) == best);
    }
    if candidates.len() <= 1 {
        return candidates;
    }
    // An unknown argument is a string if any overload takes one, or else of the only category.
    let unknowns = inputs.iter().enumerate().filter(|(_, input)| **input == Type::UNKNOWN);
    let classes = unknowns.map(|(index, _)| {
        let classes: Vec<_> = candidates.iter().map(|candidate| candidate.class(index)).collect();
        let category = match classes.iter().any(|(category, _)| *category == Category::String) {
            true => Category::String,
            false => classes
                .first()
                .map(|(first, _)| *first)
                .filter(|first| classes.iter().all(|(category, _)| category == first))?,
        };
        Some((index, (category, classes.contains(&(category, true)))))
    });
    if let Some(classes) = classes.collect::<Option<Vec<_>>>() {
        let fits = |candidate: &Candidate| {
            classes.iter().all(|(index, class)| candidate.class(*index) == *class)
        };
        if candidates.iter().any(fits) {
            candidates.retain(fits);
        }
    }
    // Lastly, unknown arguments are assumed to have the type of all the others.
    let mut known = inputs.iter().filter(|input| **input != Type::UNKNOWN);
    if let Some(first) = known.next().filter(|first| known.all(|other| other == *first)) {
        let assumed = vec![*first; inputs.len()];
        let fits =
            |candidate: &Candidate| Polymorphism::infer(&candidate.params, &assumed).is_some();
        if candidates.iter().filter(|candidate| fits(candidate)).count() == 1 {
            candidates.retain(fits);
        }
    }
    candidates
}

/// Chooses the overload whose parameters are `exact`, or else the best for the inputs.
fn choose(
    mut candidates: Vec<Candidate>,
    inputs: &[Type],
    exact: &[Type],
    describe: impl Fn() -> String,
) -> Result<Candidate> {
    let chosen = match candidates.iter().position(|candidate| candidate.is_exact(exact)) {
        Some(index) => candidates.swap_remove(index),
        None => match <[Candidate; 1]>::try_from(best_matches(candidates, inputs)) {
            Ok([only]) => only,
            Err(rest) => {
                let (code, fault) = if rest.is_empty() {
                    (code::NO_FUNCTION, "does not exist")
                } else {
                    ("42725", "is not unique")
                };
                let message = match describe().split_once(": ") {
                    Some((kind, signature)) => format!("{kind} {fault}: {signature}"),
                    None => format!("{} {fault}", describe()),
                };
                return Err(
                    SqlError::new(code, message).hint("You might need to add explicit type casts.")
                );
            }
        },
    };
    match chosen.function.body {
        Body::Unsupported => Err(SqlError::not_supported(format!(
            "{} is not supported",
            describe().replace(':', "")
        ))
        .frozen_if(chosen.function.name == "@@")),
        _ => Ok(chosen),
    }
}

fn choose_operator(symbol: &str, inputs: &[Type]) -> Result<Candidate> {
    let overloads = builtins::named(symbol);
    if overloads.is_empty() {
        return Err(SqlError::not_supported(format!("operator {symbol} is not supported")));
    }
    let exact = match *inputs {
        [Type::UNKNOWN, other] | [other, Type::UNKNOWN] => vec![other; 2],
        _ => inputs.to_vec(),
    };
    // Most operators match exactly, which saves the list of candidates.
    let is_exact = |function: &&Function| {
        function.params.iter().copied().eq(exact.iter().copied().map(Param::Of))
    };
    let overloads = overloads.iter().find(is_exact).map_or(overloads, std::slice::from_ref);
    let candidates = overloads
        .iter()
        .filter_map(|function| Candidate::new(function, inputs.len(), &[]))
        .collect();
    choose(candidates, inputs, &exact, || {
        let mut words: Vec<_> = inputs.iter().map(Type::to_string).collect();
        words.insert(words.len().saturating_sub(1), symbol.into());
        format!("operator: {}", words.join(" "))
    })
}

impl Binder<'_> {
    /// Returns the overloads of a function name, the built-in ones first.
    pub fn overloads(&self, name: &QualifiedName) -> Vec<&'static Function> {
        let is_builtin = matches!(name.schema.as_deref(), None | Some("pg_catalog"));
        let builtin = if is_builtin { builtins::named(&name.name) } else { &[] };
        builtin.iter().chain(self.catalog.functions(name)).collect()
    }

    /// Resolves a call, whose last arguments have `names`.
    pub fn resolve_function(
        &mut self,
        name: &QualifiedName,
        args: Vec<Expr>,
        names: &[String],
    ) -> Result<Resolved> {
        let overloads = self.overloads(name);
        let written =
            || name.schema.iter().chain([&name.name]).cloned().collect::<Vec<_>>().join(".");
        if overloads.is_empty() {
            let searches = name.name.starts_with("ts_")
                || ["tsvector", "tsquery"].iter().any(|ty| name.name.contains(ty));
            let message = format!("function {} is not supported", written());
            return Err(SqlError::not_supported(message).frozen_if(searches));
        }
        let inputs: Vec<_> = args.iter().map(Expr::ty).collect();
        let mut candidates: Vec<_> = overloads
            .into_iter()
            .filter_map(|function| Candidate::new(function, args.len(), names))
            .collect();
        candidates.sort_by_key(|candidate| candidate.function.is_variadic);
        let chosen = choose(candidates, &inputs, &inputs, || {
            format!(
                "function {}({})",
                written(),
                inputs.iter().map(Type::to_string).collect::<Vec<_>>().join(", ")
            )
        })?;
        self.pass(&chosen, args)
    }

    /// Converts the arguments for an overload, puts them in order and adds the defaults.
    fn pass(&mut self, candidate: &Candidate, args: Vec<Expr>) -> Result<Resolved> {
        let Candidate { function, positions, params } = candidate;
        let inputs: Vec<_> = args.iter().map(Expr::ty).collect();
        let types = Polymorphism::infer(params, &inputs).unwrap_or_default();
        let mut passed: Vec<_> =
            positions.iter().copied().zip(params.iter().copied().zip(args)).collect();
        for ((position, param), default) in
            function.params.iter().enumerate().rev().zip(function.defaults.iter().rev())
        {
            if !positions.contains(&position) {
                passed.push((position, (*param, Expr::constant(*default, Type::UNKNOWN))));
            }
        }
        passed.sort_by_key(|(position, _)| *position);
        let args = passed.into_iter().map(|(_, (param, arg))| match param {
            Param::Any if arg.ty != Type::UNKNOWN || function.name == "pg_typeof" => Ok(arg),
            _ => self.coerce(arg, types.actual(param)?),
        });
        let args = args.collect::<Result<_>>()?;
        self.note_function(function);
        let columns = function
            .columns
            .iter()
            .map(|(_, param)| types.actual(*param))
            .collect::<Result<_>>()?;
        Ok(Resolved { function, args, result: types.actual(function.result)?, columns })
    }

    fn note_function(&mut self, function: &'static Function) {
        self.note_volatility(function.volatility);
        let called = &mut self.state.dependencies.functions;
        if !called.iter().any(|other| std::ptr::eq(*other, function)) {
            called.push(function);
        }
    }

    pub fn resolve_operator(&mut self, symbol: &str, args: Vec<Expr>) -> Result<Resolved> {
        let inputs: Vec<_> = args.iter().map(Expr::ty).collect();
        self.pass(&choose_operator(symbol, &inputs)?, args)
    }

    /// Applies a prefix or infix operator.
    pub fn operator(&mut self, symbol: &str, args: Vec<Expr>) -> Result<Expr> {
        let resolved = self.resolve_operator(symbol, args)?;
        self.scalar_call(resolved, CallForm::Operator)
    }

    /// Applies an operator to a value and the elements of an array.
    pub fn quantified(
        &mut self,
        symbol: &str,
        left: Expr,
        array: Expr,
        is_all: bool,
    ) -> Result<Expr> {
        let wrong = |need| SqlError::new("42809", format!("op ANY/ALL (array) requires {need}"));
        let element = array.ty.element().or((array.ty == Type::UNKNOWN).then_some(Type::UNKNOWN));
        let inputs = [left.ty, element.ok_or_else(|| wrong("array on right side"))?];
        let Candidate { function, params, .. } = choose_operator(symbol, &inputs)?;
        let types = Polymorphism::infer(&params, &inputs).unwrap_or_default();
        let ([first, second], Param::Of(Type::BOOL)) = (params.as_slice(), function.result) else {
            return Err(wrong("operator to yield boolean"));
        };
        self.check_collation(function, [&left, &array])?;
        self.note_function(function);
        let left = self.coerce(left, types.actual(*first)?)?.into();
        let array = self.coerce(array, array_of(types.actual(*second)?)?)?.into();
        Ok(Expr::new(ExprKind::Quantified { operator: function, left, array, is_all }, Type::BOOL))
    }
}
