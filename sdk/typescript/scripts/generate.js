// Generates src/ledger.ts and src/proof/tables.ts from spec/types.json. With `--check`, fails if one is out of date.
import { readFileSync, writeFileSync } from "node:fs";

const { types, api, tables } = JSON.parse(readFileSync(new URL("../../../spec/types.json", import.meta.url), "utf8"));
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

const HEAD = "// Generated from spec/types.json by `npm run generate`. Do not edit.\n\n";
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

for (const [path, content] of Object.entries({ "src/ledger.ts": text, "src/proof/tables.ts": tablesText })) {
  const target = new URL(`../${path}`, import.meta.url);
  if (!process.argv.includes("--check")) writeFileSync(target, content);
  else if (readFileSync(target, "utf8") !== content)
    throw new Error(`${path} is out of date: run \`npm run generate\``);
}
