//! Translates Rust declarations into definitions, as the serde and Borsh derives read them.

use super::attributes::{Attributes, doc, last_name};
use super::model::{Content, Definition, Field, MINOR_SUFFIX, Type, Variant};
use super::source::{Declaration, Entry, Source};
use anyhow::{Context, Result, bail, ensure};
use heck::ToSnakeCase;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use syn::ext::IdentExt;
use syn::{Fields, GenericArgument, Item, ItemEnum, ItemStruct, PathArguments};

/// The types whose codecs are written by hand: name, binary form and JSON form.
const PRIMITIVES: [(&str, &str, &str); 8] = [
    ("Date", "the u32 YYYYMMDD, of the years 1900 to 9998", "`YYYY-MM-DD`"),
    ("Address", "20 bytes", "`0x` and 40 hexadecimal digits"),
    ("Hash", "32 bytes", "64 hexadecimal digits"),
    ("Amount", "u128", "a string of decimal digits"),
    (
        "PublicKey",
        "00 and 32 bytes (Ed25519), 01 and 33 bytes (P-256), 02 and 33 bytes (secp256k1), 03 and 32 \
         bytes (passkey), or 04 and 20 bytes (address)",
        "`ed25519:`, `p256:`, `secp256k1:`, `passkey:` or `address:`, and the key in hexadecimal",
    ),
    ("SignedAmount", "none", "a string of decimal digits, after `-` if it is negative"),
    (
        "EventId",
        "none",
        "`HEIGHT-POSITION-PART`, or `HEIGHT` for the end of a block; then `@TIMELINE`, unless that is 0",
    ),
    ("PaymentId", "the transaction id, then the posting's number as u32", "`<64 hex>-<number>`"),
];

const INTEGERS: [&str; 7] = ["u8", "u16", "u32", "u64", "i16", "i32", "i64"];

/// `remote` only moves the derived code, and `try_from` and `deserialize_with` only add checks.
const ITEM_OPTIONS: [&str; 8] = [
    "default",
    "deny_unknown_fields",
    "remote",
    "rename_all",
    "tag",
    "transparent",
    "try_from",
    "use_discriminant",
];
const FIELD_OPTIONS: [&str; 6] =
    ["default", "deserialize_with", "flatten", "rename", "skip_serializing_if", "with"];

/// Collects the definitions that some roots need.
#[derive(Default)]
pub struct Translator {
    /// The file of every type that is translated or in translation.
    files: BTreeMap<String, PathBuf>,
    /// Each definition follows those that it uses.
    definitions: Vec<(String, Definition)>,
}

impl Translator {
    /// Returns the definitions that `roots` need and that no earlier call has returned.
    pub fn translate(
        &mut self,
        source: &Source,
        roots: &[&str],
    ) -> Result<Vec<(String, Definition)>> {
        let start = self.definitions.len();
        for root in roots {
            Scope { translator: self, source, entry: source.find(root, None)? }.define(root)?;
        }
        Ok(self.definitions.iter().skip(start).cloned().collect())
    }

    fn definition(&self, name: &str) -> Option<&Definition> {
        self.definitions.iter().find(|(other, _)| other == name).map(|(_, definition)| definition)
    }

    /// Returns the JSON form of `Default::default()` for a type.
    fn default_of(&self, shape: &Type) -> Option<Value> {
        Some(match shape {
            Type::Option(_) => Value::Null,
            Type::List(_) => json!([]),
            Type::Map(_) => json!({}),
            Type::Bytes(_) | Type::Tuple(_) => return None,
            Type::Named(name) => match name.as_str() {
                "bool" => json!(false),
                "string" | "bytes" => json!(""),
                "wide_u64" | "wide_i64" | "Amount" | "SignedAmount" => json!("0"),
                "Hash" => json!("0".repeat(64)),
                name if INTEGERS.contains(&name) => json!(0),
                name => self.definition(name)?.default.clone()?,
            },
        })
    }
}

/// The translation of one declaration, from which names are resolved.
struct Scope<'a> {
    translator: &'a mut Translator,
    source: &'a Source,
    entry: &'a Entry,
}

impl Scope<'_> {
    fn define(&mut self, name: &str) -> Result<()> {
        if let Some(file) = self.translator.files.insert(name.into(), self.entry.file.clone()) {
            ensure!(file == self.entry.file, "two types are named `{name}`; rename one");
            return Ok(());
        }
        let definition = self.declaration(name).with_context(|| format!("in `{name}`"))?;
        self.translator.definitions.push((name.into(), definition));
        Ok(())
    }

    /// Defines the type `name` and returns a reference to it.
    fn reference(&mut self, name: &str) -> Result<Type> {
        let entry = self.source.find(name, Some(self.entry))?;
        let mut scope = Scope { translator: self.translator, source: self.source, entry };
        if let Declaration::Item(Item::Type(alias)) = &entry.declaration {
            return scope.shape(&alias.ty, None);
        }
        scope.define(name).map(|()| Type::Named(name.into()))
    }

    fn declaration(&mut self, name: &str) -> Result<Definition> {
        let (Declaration::Id { attributes, .. }
        | Declaration::Codes { attributes, .. }
        | Declaration::Item(
            Item::Struct(ItemStruct { attrs: attributes, .. })
            | Item::Enum(ItemEnum { attrs: attributes, .. }),
        )) = &self.entry.declaration
        else {
            bail!("not a struct or an enum");
        };
        if let Some((_, binary, json)) = PRIMITIVES.into_iter().find(|(other, ..)| *other == name) {
            let (binary, json, doc) = (Some(binary), Some(json), doc(attributes));
            return Ok(Definition {
                kind: "primitive",
                binary,
                json,
                doc,
                ..Definition::default()
            });
        }
        let attributes = Attributes::parse(attributes, &ITEM_OPTIONS)?;
        let base = Definition { doc: attributes.doc.clone(), ..Definition::default() };
        match &self.entry.declaration {
            Declaration::Id { prefix: Some(prefix), .. } => {
                Ok(Definition { kind: "id", prefix: Some(prefix.clone()), ..base })
            }
            Declaration::Id { macro_name, .. } => {
                let inner = Some(match macro_name.as_str() {
                    "hash_id" => self.reference("Hash")?,
                    "numbered_id" => Type::Named("u32".into()),
                    other => bail!("unsupported macro `{other}`"),
                });
                Ok(Definition { kind: "alias", content: Content { inner, fields: None }, ..base })
            }
            Declaration::Codes { codes, .. } => {
                let variant = |(number, name, doc)| Variant {
                    name,
                    number,
                    doc,
                    content: Content::default(),
                };
                Ok(Definition {
                    kind: "enum",
                    variants: codes.iter().cloned().map(variant).collect(),
                    ..base
                })
            }
            Declaration::Item(item) => self.derived(item, &attributes, base),
        }
    }

    /// Translates a struct or enum whose codecs are derived.
    fn derived(
        &mut self,
        item: &Item,
        attributes: &Attributes,
        base: Definition,
    ) -> Result<Definition> {
        ensure!(
            attributes.derives("Serialize"),
            "does not derive `Serialize`; list it as a primitive"
        );
        let json_only = !attributes.derives("BorshSerialize");
        ensure!(
            !json_only || !attributes.derives("BorshDeserialize"),
            "does not derive `BorshSerialize`"
        );
        let deny_unknown = attributes.get("deny_unknown_fields").is_some();
        let mut definition = Definition { json_only, deny_unknown, ..base };
        match item {
            Item::Enum(item) => self.variants(item, attributes, &mut definition)?,
            Item::Struct(item) => {
                ensure!(
                    attributes.get("rename_all").is_none(),
                    "`rename_all` on a struct is unsupported"
                );
                let all_default = attributes.get("default").is_some();
                ensure!(!all_default || attributes.derives("Default"), "does not derive `Default`");
                definition.content = self.content(&item.fields, all_default)?;
                definition.kind =
                    if definition.content.inner.is_some() { "alias" } else { "struct" };
                let is_transparent = attributes.get("transparent").is_some();
                ensure!(
                    !is_transparent || definition.kind == "alias",
                    "`transparent` with a named field"
                );
                if attributes.derives("Default") {
                    definition.default = self.struct_default(&definition.content);
                }
            }
            _ => bail!("not a struct or an enum"),
        }
        Ok(definition)
    }

    fn struct_default(&self, content: &Content) -> Option<Value> {
        let Some(fields) = &content.fields else {
            return self.translator.default_of(content.inner.as_ref()?);
        };
        // Sorted, so that the output does not depend on the features of `serde_json`.
        let members = fields.iter().filter(|field| !field.omit).map(|field| {
            self.translator.default_of(&field.shape).map(|value| (field.name.clone(), value))
        });
        Some(members.collect::<Option<BTreeMap<_, _>>>()?.into_iter().collect())
    }

    fn variants(
        &mut self,
        item: &ItemEnum,
        attributes: &Attributes,
        definition: &mut Definition,
    ) -> Result<()> {
        let is_snake_case = attributes.get("rename_all") == Some("snake_case");
        definition.kind = "enum";
        definition.tag = attributes.get("tag").map(str::to_owned);
        let mut number = 0;
        for variant in &item.variants {
            let own = Attributes::parse(&variant.attrs, &["rename"])?;
            let name = match own.get("rename") {
                Some(name) => name.to_owned(),
                None if is_snake_case => variant.ident.to_string().to_snake_case(),
                None => bail!("variants must be renamed to snake case"),
            };
            if let (Some((_, value)), Some("true")) =
                (&variant.discriminant, attributes.get("use_discriminant"))
            {
                number = self.source.evaluate(value, self.entry)?;
            }
            if own.is_default && definition.tag.is_none() {
                definition.default = Some(json!(name));
            }
            let content = self
                .variant_content(variant, definition)
                .with_context(|| format!("in `{name}`"))?;
            definition.variants.push(Variant { name, number, doc: own.doc, content });
            number += 1;
        }
        Ok(())
    }

    /// Describes `Split(Split)` in a tagged enum like `Split { .. }`, which has the same encodings.
    fn variant_content(&mut self, variant: &syn::Variant, of: &Definition) -> Result<Content> {
        let name = &variant.ident;
        let wrapper = Fields::Unnamed(syn::parse_quote!((#name)));
        // In an enum of nothing but wrappers, such as `Record`, the structs are types of their own.
        let has_own_fields = of.variants.iter().any(|it| it.content.fields.is_some());
        if of.tag.is_none() || !has_own_fields || variant.fields != wrapper {
            return self.content(&variant.fields, false);
        }
        let entry = self.source.find(&name.to_string(), Some(self.entry))?;
        let mut scope = Scope { translator: self.translator, source: self.source, entry };
        let inner = scope.declaration(&name.to_string())?;
        ensure!(inner.deny_unknown == of.deny_unknown, "`deny_unknown_fields` must be the enum's");
        Ok(inner.content)
    }

    fn content(&mut self, fields: &Fields, all_default: bool) -> Result<Content> {
        let (mut named, mut unnamed) = (Vec::new(), Vec::new());
        for field in fields {
            let attributes = Attributes::parse(&field.attrs, &FIELD_OPTIONS)?;
            let shape = self.shape(&field.ty, attributes.get("with"))?;
            match (&field.ident, shape) {
                (None, shape) => unnamed.push(shape),
                (Some(_), Type::Named(name)) if attributes.get("flatten").is_some() => {
                    let inner = self
                        .translator
                        .definition(&name)
                        .and_then(|inner| inner.content.fields.clone());
                    named.extend(inner.context("only a struct can be flattened")?);
                }
                (Some(name), shape) => {
                    let name = name.unraw().to_string();
                    let field = self.field(&name, shape, &attributes, all_default);
                    named.push(field.with_context(|| format!("in `{name}`"))?);
                }
            }
        }
        let inner = if unnamed.len() > 1 { Some(Type::Tuple(unnamed)) } else { unnamed.pop() };
        Ok(Content { inner, fields: matches!(fields, Fields::Named(_)).then_some(named) })
    }

    fn field(
        &self,
        name: &str,
        shape: Type,
        attributes: &Attributes,
        all_default: bool,
    ) -> Result<Field> {
        ensure!(attributes.get("flatten").is_none(), "only a struct can be flattened");
        let check = attributes.get("deserialize_with");
        ensure!(
            check.is_none() || matches!(shape, Type::Map(_)),
            "`deserialize_with` is unsupported"
        );
        // Serde reads an absent option as `None`, unless the field has a codec of its own.
        let is_optional = matches!(shape, Type::Option(_)) && attributes.get("with").is_none();
        let default = match attributes.get("default") {
            None if !all_default && !is_optional => None,
            None | Some("") => Some(self.translator.default_of(&shape).context("unknown default")?),
            Some(function) => Some(json!(self.source.constant(function, self.entry)?)),
        };
        let omit = attributes.get("skip_serializing_if").is_some();
        ensure!(!omit || default.is_some(), "an omitted field needs a default");
        let name: String = attributes.get("rename").unwrap_or(name).into();
        ensure!(
            shape.is_amount() == name.ends_with(MINOR_SUFFIX),
            "the JSON name of an amount, and of nothing else, must end in `{MINOR_SUFFIX}`"
        );
        Ok(Field { name, shape, default, omit, doc: attributes.doc.clone() })
    }

    /// Translates a Rust type. `codec` is the module that `#[serde(with = …)]` names.
    fn shape(&mut self, rust: &syn::Type, codec: Option<&str>) -> Result<Type> {
        let is_hex =
            codec.is_some_and(|codec| codec == "hex::serde" || codec.ends_with("hexadecimal"));
        let is_wide = codec.is_some_and(|codec| codec.contains("wide_integer"));
        ensure!(
            codec.is_none() || is_hex || is_wide,
            "unsupported codec `{}`",
            codec.unwrap_or_default()
        );
        let path = match rust {
            syn::Type::Array(array) if is_hex => {
                return Ok(Type::Bytes(self.source.evaluate(&array.len, self.entry)?));
            }
            syn::Type::Tuple(tuple) => {
                let items = tuple.elems.iter().map(|item| self.shape(item, None));
                return items.collect::<Result<_>>().map(Type::Tuple);
            }
            syn::Type::Path(path) => &path.path,
            _ => bail!("unsupported kind of type"),
        };
        Ok(match (last_name(path).as_str(), type_arguments(path).as_slice()) {
            ("Vec", [_]) if is_hex => Type::Named("bytes".into()),
            ("Vec", [item]) => Type::List(self.shape(item, codec)?.into()),
            ("Option", [inner]) => Type::Option(self.shape(inner, codec)?.into()),
            ("Box", [inner]) => self.shape(inner, codec)?,
            ("BTreeMap", [syn::Type::Path(key), value]) if key.path.is_ident("String") => {
                Type::Map(self.shape(value, codec)?.into())
            }
            (name @ ("u64" | "i64"), []) if is_wide => Type::Named(format!("wide_{name}")),
            (name, _) if codec.is_some() => bail!("the codec does not apply to `{name}`"),
            // A movement's kind is text, so that an SDK reads the kinds that a later node adds.
            ("String" | "MovementKind", []) => Type::Named("string".into()),
            ("usize", []) => Type::Named("u64".into()),
            (name, []) if name == "bool" || INTEGERS.contains(&name) => Type::Named(name.into()),
            (name, []) => self.reference(name)?,
            (name, _) => bail!("unsupported generic type `{name}`"),
        })
    }
}

/// Returns `[K, V]` for `Map<K, V>`.
fn type_arguments(path: &syn::Path) -> Vec<&syn::Type> {
    let Some(PathArguments::AngleBracketed(list)) =
        path.segments.last().map(|last| &last.arguments)
    else {
        return Vec::new();
    };
    let types = list.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(rust) => Some(rust),
        _ => None,
    });
    types.collect()
}
