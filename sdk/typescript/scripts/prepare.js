// Builds the package. `npm install PATH` runs this but does not install the dependencies of PATH.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";

// The outer npm passes its settings on, and `--prefix` or `--omit=dev` would misdirect the inner
// one.
const isInherited = (name) => /^npm_config_((local_|global_)?prefix|global|omit|workspaces?)$/i.test(name);
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !isInherited(name)));
const run = (command) => execSync(command, { env, stdio: "inherit" });

if (!existsSync("node_modules/typescript")) run("npm ci --ignore-scripts --include=dev --no-audit --no-fund");
run("npm run --silent build");
