// Generates the files that are listed at the end, from spec/types.json and sdk/builders.json.
// With `--check`, fails if one is out of date.
import { readFileSync, writeFileSync } from "node:fs";

const read = (path) => JSON.parse(readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8"));
const { types, api, tables } = read("spec/types.json");
const builders = Object.entries(read("sdk/builders.json"));
const definitions = { ...types, ...api };

/** The TypeScript type of each built-in type and primitive. `codec.ts` has a codec of each name. */
const BUILT_IN = {
  ...Object.fromEntries(["u8", "u16", "u32", "u64", "i16", "i32", "i64"].map((name) => [name, "number"])),
  ...{
    wide_u64: "bigint",
    wide_i64: "bigint",
    Amount: "bigint",
    SignedAmount: "bigint",
    bool: "boolean",
    string: "string",
    bytes: "string",
  },
  ...{ Hash: "string", PublicKey: "string", PaymentId: "string", EventId: "string", Address: "string", Date: "string" },
};
/** Enums to which a newer node may add codes. */
const CODES = ["ResultCode", "Refusal"];

/** The strict types that callers write. Their fields with a default are optional. */
const inputs = new Set();
function addInputs(node) {
  if (typeof node === "object") return Object.values(node ?? {}).forEach(addInputs);
  if (inputs.has(node) || !Object.hasOwn(definitions, node)) return;
  inputs.add(node);
  addInputs(definitions[node]);
}
addInputs(["Operation", "TrustPolicy"]);

const json = JSON.stringify;
const comment = (doc, indent = "") => (doc ? `${indent}/** ${doc.replaceAll("*/", "* /")} */\n` : "");
const declared = new Set();

function typeOf(type) {
  if (typeof type === "string") return type in definitions ? type : BUILT_IN[type];
  if (type.option) return `${typeOf(type.option)} | null`;
  if (type.list) return type.list.option ? `(${typeOf(type.list)})[]` : `${typeOf(type.list)}[]`;
  if (type.map) return `{ [key: string]: ${typeOf(type.map)} }`;
  return type.tuple ? `[${type.tuple.map(typeOf).join(", ")}]` : "string";
}

function codecOf(type) {
  if (typeof type === "string") {
    if (type in definitions) return declared.has(type) ? type : `c.lazy(() => ${type})`;
    return `c.${type}`;
  }
  const [[kind, inner]] = Object.entries(type);
  if (kind === "bytes") return `c.fixed(${inner})`;
  return `c.${kind}(${[inner].flat().map(codecOf).join(", ")})`;
}

function members(fields, isInput) {
  return fields.map((field) => `${field.name}${isInput && "default" in field ? "?" : ""}: ${typeOf(field.type)}`);
}

function structCodec(fields, isStrict) {
  const field = ({ name, type, default: value }) =>
    `${name}: ${value === undefined || value === null ? codecOf(type) : `c.or(${codecOf(type)}, ${json(value)})`}`;
  return `c.${isStrict ? "strict" : "struct"}({ ${fields.map(field).join(", ")} })`;
}

function variantType({ name, fields, type }, tag, isInput) {
  const object = (parts) => `{ ${parts.join("; ")} }`;
  const own = members(fields ?? [], isInput);
  if (tag) return type ? `({ ${tag}: ${json(name)} } & ${typeOf(type)})` : object([`${tag}: ${json(name)}`, ...own]);
  return fields || type ? object([`${name}: ${type ? typeOf(type) : object(own)}`]) : json(name);
}

function enumeration(name, { variants, tag, deny_unknown: isStrict }, isInput) {
  if (variants.some((variant, index) => variant.number !== index)) throw new Error(`${name} has a gap in its numbers`);
  const content = ({ fields, type }) => (fields ? structCodec(fields, isStrict) : type ? codecOf(type) : "null");
  if (CODES.includes(name)) {
    const messages = variants.map((variant) => `  ${variant.name}: ${json(variant.doc)},\n`).join("");
    const table = `export const ${name}Messages = {\n${messages}};\n`;
    return [` keyof typeof ${name}Messages | (string & {})`, `c.code(${name}Messages)`, table];
  }
  const [open, gap] = tag ? ["\n  | ", "\n  "] : [" | ", " "];
  const type = variants.map((variant) => open + variantType(variant, tag, isInput)).join("");
  const codecs = variants.map((variant) => `${gap}[${json(variant.name)}, ${content(variant)}]`).join(",");
  return tag ? [type, `c.tagged(${json(tag)},${codecs})`] : [type.slice(2), `c.union(${codecs.trim()})`];
}

/** Returns the type, the codec, and a declaration that both need. */
function translate(name, definition) {
  const isInput = inputs.has(name) && definition.deny_unknown;
  switch (definition.kind) {
    case "primitive":
      return [` ${BUILT_IN[name]}`, `c.${name[0].toLowerCase()}${name.slice(1)}`];
    case "id":
      return [" string", `c.id(${json(definition.prefix)})`];
    case "alias":
      return [` ${typeOf(definition.type)}`, codecOf(definition.type)];
    case "enum":
      return enumeration(name, definition, isInput);
    default: {
      const own = members(definition.fields, isInput);
      const documented = own.map((member, index) => `${comment(definition.fields[index].doc, "  ")}  ${member};\n`);
      const type = name in api ? ` {\n${documented.join("")}}` : ` { ${own.join("; ")} }`;
      return [type, structCodec(definition.fields, definition.deny_unknown)];
    }
  }
}

const HEAD = "// Generated by `cargo xtask types`. Do not edit.\n\n";
let text = `${HEAD}import * as c from "./codec.js";\n`;
for (const [name, definition] of Object.entries(definitions)) {
  const [type, codec, table = ""] = translate(name, definition);
  text += `\n${table}${comment(definition.doc)}export type ${name} =${type};\n`;
  text += `export const ${name}: c.Codec<${name}> = ${codec};\n`;
  declared.add(name);
}

/** Returns the expression of one field of a row key, in hexadecimal. */
function keyPart({ path, type }) {
  const value = `row.${path.join(".")}`;
  if (type in definitions) return `bytesToHex(encode(ledger.${type}, ${value}))`;
  return `bigEndian(${value}, ${/\d+$/.exec(type)[0] / 8})`;
}

const names = Object.entries(tables).map(([name, { record }]) => `  ${record}: ${json(name)},`);
const joined = Object.values(tables).filter(({ key }) => key);
const tablesText = `${HEAD}import { bytesToHex } from "@noble/hashes/utils.js";
import { encode } from "../codec.js";
import * as ledger from "../ledger.js";
import { bigEndian } from "./table-key.js";

/** The table of each variant of a record. */
export const TABLES = {
${names.join("\n")}
} as const;

/** Returns the parts of a key that is a concatenation of fields, in hexadecimal. */
export function keyFields(row: Extract<ledger.Record, { table: ${joined.map(({ record }) => json(record)).join(" | ")} }>): string[] {
  switch (row.table) {
${joined.map(({ record, key }) => `    case ${json(record)}: return [${key.map(keyPart).join(", ")}];`).join("\n")}
  }
}
`;

const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const pascal = (name) => camel(`_${name}`);

/** The type that callers write for each form of parameter, and its conversion to the field. */
const FORMS = {
  token: { type: "TokenInput", convert: (name) => `await this.tokenNumber(${name})` },
  amount: { type: "AmountInput", convert: (name) => `(await this.money(token, ${name})).amount_minor` },
  time: { type: "Time", convert: (name) => `milliseconds("${name}", ${name})` },
  day: { type: "Day", convert: (name) => name },
  time_zone: { type: "string", convert: (name) => `await this.kanjo.timeZoneRule(${name}, { signal: this.signal })` },
  bytes: { type: "BytesInput", convert: (name) => `digitsOf("${name}", ${name})` },
};

const isOptional = (parameter) => "own" in parameter || "default" in parameter;

function argumentsType([name, { can_be_labelled, parameters }]) {
  const members = parameters.map((it) => {
    const doc = it.own ? `${it.doc} Default: the account's ${it.own}.` : it.doc;
    const type = FORMS[it.form]?.type ?? typeOf(it.type.option ?? it.type).replace(/\b[A-Z]/g, "ledger.$&");
    return `${comment(doc, "  ")}  ${camel(it.name)}${isOptional(it) ? "?" : ""}: ${type};\n`;
  });
  return `\nexport interface ${pascal(name)}${can_be_labelled ? " extends Label" : ""} {\n${members.join("")}}\n`;
}

/** Returns the start of a method, which destructures its argument into `bindings` and `rest`. */
function methodHead([name, { doc, parameters }], bindings, type) {
  const parameter = `{ ${[...bindings, "...rest"].join(", ")} }: ${type}${parameters.every(isOptional) ? " = {}" : ""}`;
  return `\n${comment(doc, "  ")}  ${camel(name)}(${parameter})`;
}

function binding({ name, type, form, own, default: value = null }) {
  if (own) return `${camel(name)} = this.author.${own}`;
  // The codec fills in the defaults that are null, lists or objects.
  if (typeof value === "object") return camel(name);
  return `${camel(name)} = ${form === "plain" && BUILT_IN[type] === "bigint" ? `${value}n` : json(value)}`;
}

function fieldValue({ name, type, form }) {
  const value = FORMS[form]?.convert(camel(name)) ?? camel(name);
  return type.option && value !== camel(name) ? `${camel(name)} === undefined ? null : ${value}` : value;
}

function builderMethod(builder) {
  const [name, { wrapper, variant, can_be_labelled, parameters }] = builder;
  const fields = parameters.map((it) => `      ${it.field}: ${fieldValue(it)},\n`);
  const value = `{\n      type: ${json(variant)},\n${fields.join("")}    }`;
  const operation = wrapper ? `{ type: ${json(wrapper)}, operation: ${value} }` : value;
  return `${methodHead(builder, parameters.map(binding), `args.${pascal(name)}`)}: this {
    return this.${can_be_labelled ? "labelled" : "strict"}(rest, async () => withExactUnits(${operation}));
  }\n`;
}

function shortcutMethod(builder) {
  const [name] = builder;
  return `${methodHead(builder, ["idempotencyKey", "signal"], `args.Submit<args.${pascal(name)}>`)}: Promise<Receipt> {
    return this.transaction({ idempotencyKey, signal }).${camel(name)}(rest).submit();
  }\n`;
}

const argumentsText = `${HEAD}import type { Day, Label, Time } from "./arguments.js";
import type { BytesInput } from "./contract.js";
import type * as ledger from "./ledger.js";
import type { AmountInput, TokenInput } from "./money.js";
${builders.map(argumentsType).join("")}`;

const operationsText = `${HEAD}import type * as args from "./arguments.js";
import type { TransactionBuilder } from "./builder.js";
import { digitsOf } from "./contract.js";
import { refuseSurplusArguments } from "./errors.js";
import { milliseconds, Steps, withExactUnits } from "./steps.js";
import type { Receipt } from "./transaction.js";

/** The methods of {@link TransactionBuilder} that only put their arguments into an operation. */
export abstract class PlainBuilder extends Steps {${builders.map(builderMethod).join("")}}

/** The methods of an account that submit one of those operations. */
export abstract class PlainShortcuts {
  abstract transaction(options: args.SubmitOptions): TransactionBuilder;
${builders.map(shortcutMethod).join("")}}

refuseSurplusArguments(PlainBuilder);
refuseSurplusArguments(PlainShortcuts);
`;

const files = {
  "src/ledger.ts": text,
  "src/proof/tables.ts": tablesText,
  "src/plain-arguments.ts": argumentsText,
  "src/plain-operations.ts": operationsText,
};
for (const [path, content] of Object.entries(files)) {
  const target = new URL(`../${path}`, import.meta.url);
  if (!process.argv.includes("--check")) writeFileSync(target, content);
  else if (readFileSync(target, "utf8") !== content)
    throw new Error(`${path} is out of date: run \`npm run generate\``);
}
