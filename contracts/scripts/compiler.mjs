// The Solidity compiler: solc-js with reproducible settings, and a cache of its output.
import { createHash } from "node:crypto";
import fs from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("..", import.meta.url));
export const read = (path) => fs.readFileSync(join(root, path), "utf8");

const require = createRequire(import.meta.url);
const sha256 = (text) => createHash("sha256").update(text).digest("hex");
const source = (path) => read(path.startsWith("@") ? `node_modules/${path}` : path);

/** Returns the sources of `paths` and of everything that they import. */
function collect(paths, sources = {}) {
  for (const path of paths) {
    if (path in sources) continue;
    const content = source(path);
    sources[path] = { content };
    for (const [, name] of content.matchAll(/^import\s[^"]*"(.+)";/gm)) {
      collect([name.startsWith(".") ? join(dirname(path), name) : name], sources);
    }
  }
  return sources;
}

/** Compiles files, and returns `{abi, code, runtime}` by contract name. Warnings are errors. */
export function compile(...paths) {
  const outputs = { "*": ["abi", "evm.bytecode.object", "evm.deployedBytecode.object"] };
  const input = JSON.stringify({
    language: "Solidity",
    sources: collect(paths),
    settings: {
      optimizer: { enabled: true, runs: 200 },
      evmVersion: "cancun",
      metadata: { appendCBOR: false, bytecodeHash: "none" },
      outputSelection: Object.fromEntries(paths.map((path) => [path, outputs])),
    },
  });
  const key = sha256(require("solc/package.json").version + input);
  const cache = join(root, "node_modules/.cache/solc", `${key}.json`);
  if (!fs.existsSync(cache)) {
    fs.mkdirSync(dirname(cache), { recursive: true });
    fs.writeFileSync(`${cache}.${process.pid}`, require("solc").compile(input));
    fs.renameSync(`${cache}.${process.pid}`, cache);
  }
  const { errors = [], contracts } = JSON.parse(fs.readFileSync(cache, "utf8"));
  const fatal = errors.filter((e) => e.severity === "error" || e.sourceLocation?.file[0] !== "@");
  if (fatal.length > 0) throw new Error(fatal.map((e) => e.formattedMessage).join(""));
  const result = {};
  for (const [name, { abi, evm }] of Object.values(contracts).flatMap(Object.entries)) {
    result[name] = { abi, code: evm.bytecode.object, runtime: evm.deployedBytecode.object };
  }
  return result;
}
