//! Generates `sdk/builders.json`, from which each SDK generates its plain builders: the methods
//! that only put their arguments into an operation. [`Builder`] and [`Parameter`] are its format.
//!
//! # Invariants
//! - Every operation has a plain builder, unless it is in [`HAND_WRITTEN`] or only the ledger
//!   creates it. An operation that wraps an enum has one for each variant.
//! - The names, defaults and conversions of all SDKs are decided here. A generator only spells them
//!   in its language.
//! - An amount is in display units only if it is clear which token of the operation it is in.
//!   Otherwise its parameter keeps the name of the field, which ends in `_minor`.

use super::model::{Definition, Field, MINOR_SUFFIX, Type, Variant, find, render};
use super::operations::Aspects;
use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The operations that the SDKs build by hand, because that takes more than converting arguments.
const HAND_WRITTEN: &[&str] = &[
    // They derive ids, or sort or convert the items of a list.
    "create_user",
    "create_wallet",
    "set_guardians",
    "propose_bundle",
    "split",
    "import_entries",
    "set_interbank_terms",
    "set_bank",
    "pay_interest",
    // Its builder is `pay`.
    "transfer",
    // They read the ledger.
    "increase_hold",
    "decrease_hold",
    "post",
    "refund",
    "pay_request",
    "schedule",
    "zone",
    // They have a meaning only beside other operations, or in an Ethereum transaction.
    "parties",
    "label",
    "require",
    "value_date",
    "contract_ethereum",
    // Only `kanjo import` has the steps.
    "carry",
];

/// Returns the name of an operation's builder.
fn builder_name(operation: &str) -> &str {
    match operation {
        "reserve" => "hold",
        "void" => "release",
        "contract_deploy" => "deploy_contract",
        "contract_call" => "call_contract",
        same => same,
    }
}

/// Returns the parameter for a field. `has_token` is the result of [`amounts_are_in_token`].
fn parameter(builder: &str, field: &Field, has_token: bool) -> Parameter {
    let mut it = Parameter::of(field);
    match (field.name.as_str(), type_name(&field.shape)) {
        (_, "TokenId") => it.form = Form::Token,
        (name, "Amount") if has_token => {
            it.name = name.trim_end_matches(MINOR_SUFFIX).to_owned();
            it.form = Form::Amount;
        }
        (_, "Amount") => it.doc += " It is in smallest units.",
        (_, "Date") => it.form = Form::Day,
        (_, "bytes") => it.form = Form::Bytes,
        ("pending", "PendingId") => it.name = "hold".to_owned(),
        ("from", "WalletId") if it.default.is_none() => it.own = Some(Own::Wallet),
        ("timeout_s", _) => it.form = Form::Seconds,
        ("expires_ms", _) => {
            it.name = "expires_at".to_owned();
            it.form = Form::Time;
        }
        ("time_zone", "string") => {
            it.form = Form::TimeZone;
            it.doc = it.doc.replace("POSIX TZ rule", "IANA time zone");
            it.doc = it.doc.replace("JST-9", "Asia/Tokyo");
        }
        _ => {}
    }
    match (builder, field.name.as_str()) {
        ("close_wallet", "wallet") | ("request_payment", "to") => it.own = Some(Own::Wallet),
        ("create_token", "issuer") => it.own = Some(Own::User),
        ("bridge_send", "timeout_s") => it.default = Some(json!(6 * 60 * 60)),
        _ => {}
    }
    it
}

/// A method that adds one operation.
#[derive(Serialize)]
struct Builder {
    /// The variant of `Operation` whose only field, `operation`, holds the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    wrapper: Option<String>,
    /// The enum of the value.
    #[serde(rename = "enum")]
    enum_name: String,
    variant: String,
    can_be_labelled: bool,
    doc: String,
    /// One for each field of the variant, in order.
    parameters: Vec<Parameter>,
}

/// The parameter of a builder that fills one field.
#[derive(Serialize)]
struct Parameter {
    name: String,
    field: String,
    /// The type of the field.
    #[serde(rename = "type")]
    shape: Type,
    form: Form,
    /// The default, as a JSON value of the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    default: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    own: Option<Own>,
    doc: String,
}

impl Parameter {
    fn of(field: &Field) -> Self {
        Self {
            name: field.name.clone(),
            field: field.name.clone(),
            shape: field.shape.clone(),
            form: Form::Plain,
            default: field.default.clone(),
            own: None,
            doc: field.doc.replace(" JSON form: hexadecimal digits.", ""),
        }
    }
}

/// How the caller states a value. If the field is optional, so is the value.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Form {
    /// As the type of the field.
    Plain,
    /// As any reference to a token, such as its symbol.
    Token,
    /// In display units of the parameter `token`.
    Amount,
    /// As the language's point in time.
    Time,
    /// As a number of seconds, or the language's duration.
    Seconds,
    /// As the language's date.
    Day,
    /// As an IANA time zone, whose rule a node supplies.
    TimeZone,
    /// As the language's bytes.
    Bytes,
}

/// A default that is the author's own user or wallet.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Own {
    User,
    Wallet,
}

/// Returns the builders of the enum `Operation` in `types`, as a JSON object by their names.
pub fn describe(
    types: &[(String, Definition)],
    operations: &BTreeMap<String, Aspects>,
) -> Result<String> {
    let mut builders = Vec::new();
    for outer in &find(types, "Operation").context("`Operation` is not defined")?.variants {
        let aspects = operations.get(&outer.name);
        let aspects = aspects.with_context(|| format!("`operations!` lacks `{}`", outer.name))?;
        if aspects.is_system_only || HAND_WRITTEN.contains(&outer.name.as_str()) {
            continue;
        }
        let wrapped = wrapped_enum(types, outer);
        let wrapper = wrapped.is_some().then_some(&outer.name);
        let (enum_name, variants) = wrapped.unwrap_or(("Operation", std::slice::from_ref(outer)));
        for Variant { name: variant, doc, content, .. } in variants {
            let operation = wrapper.map_or(variant.clone(), |it| format!("{it}_{variant}"));
            if HAND_WRITTEN.contains(&operation.as_str()) {
                continue;
            }
            ensure!(content.inner.is_none(), "`{operation}` must wrap a struct of its own name");
            let name = builder_name(&operation);
            let fields = content.fields.as_deref().unwrap_or_default();
            let has_token = amounts_are_in_token(fields);
            let builder = Builder {
                wrapper: wrapper.cloned(),
                enum_name: enum_name.to_owned(),
                variant: variant.clone(),
                can_be_labelled: aspects.can_be_labelled,
                doc: doc.clone(),
                parameters: fields.iter().map(|it| parameter(name, it, has_token)).collect(),
            };
            builders.push((name.to_owned(), builder));
        }
    }
    Ok(format!("{{\n{}\n}}\n", render(&builders)?))
}

/// Returns whether all amounts among `fields` are in the token of the field `token`.
fn amounts_are_in_token(fields: &[Field]) -> bool {
    let count = |name| fields.iter().filter(|it| type_name(&it.shape) == name).count();
    fields.iter().any(|it| it.name == "token" && it.default.is_none())
        && (count("TokenId") <= 1 || count("Amount") == 1)
}

/// Returns the name and the variants of the enum, if `variant` holds only a field `operation`.
fn wrapped_enum<'a>(
    types: &'a [(String, Definition)],
    variant: &'a Variant,
) -> Option<(&'a str, &'a [Variant])> {
    let [field] = variant.content.fields.as_deref()? else { return None };
    let name = type_name(&field.shape);
    (field.name == "operation").then_some((name, &find(types, name)?.variants))
}

/// Returns the name of a type that may be optional, or an empty string if it has none.
fn type_name(shape: &Type) -> &str {
    match shape {
        Type::Named(name) => name,
        Type::Option(inner) => type_name(inner),
        Type::Bytes(_) | Type::List(_) | Type::Map(_) | Type::Tuple(_) => "",
    }
}
