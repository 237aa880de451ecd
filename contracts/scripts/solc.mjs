#!/usr/bin/env node
// The part of solc's command line that `forge --use` needs, on solc-js.
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";

const require = createRequire(import.meta.url);
// forge asks for the version repeatedly, and loading the compiler is slow.
if (process.argv.includes("--version")) console.log(`Version: ${require("solc/package.json").version}`);
else console.log(require("solc").compile(await text(process.stdin)));
