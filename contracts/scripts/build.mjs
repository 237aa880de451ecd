// Writes the artifacts. With `--check`, fails if the committed ones differ.
import { existsSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { compile, read, root } from "./compiler.mjs";

// The ledger has their runtime code at fixed addresses.
const PREDEPLOYED = ["src/TokenFacade.sol", "src/Multicall3.sol", "src/Create2Deployer.sol"];
const CONTRACTS = [
  ...PREDEPLOYED,
  "src/Bridge.sol",
  "src/Anchor.sol",
  "examples/Escrow.sol",
  "examples/ConditionalPayment.sol",
  "examples/SampleToken.sol",
  "examples/SampleErc223Token.sol",
  "examples/SampleTetherToken.sol",
];

function emit(name, content) {
  const path = `artifacts/${name}`;
  if (existsSync(join(root, path)) && read(path) === content) return;
  if (process.argv.includes("--check")) {
    console.error(`error: ${path} is stale; run \`npm run build\``);
    process.exitCode = 1;
  } else {
    writeFileSync(join(root, path), content);
  }
}

// Each contract is compiled alone, so that unrelated files cannot affect its code.
for (const path of CONTRACTS) {
  const name = basename(path, ".sol");
  const { abi, code, runtime } = compile(path)[name];
  emit(`${name}.abi.json`, `[\n${abi.map((entry) => JSON.stringify(entry)).join(",\n")}\n]\n`);
  if (PREDEPLOYED.includes(path)) emit(`${name}.runtime.hex`, runtime);
  else emit(`${name}.hex`, code);
}
