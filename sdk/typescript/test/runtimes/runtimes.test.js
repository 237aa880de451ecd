// Runs the bundled SDK in Chromium and in workerd. The node must allow the origin in KANJO_ORIGIN.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";
import { chromium } from "playwright-core";
import workerd from "workerd";
import { genesis, node, operatorFile } from "../live/fixture.js";

const setup = { node, genesis, operatorFile };
const expected = {
  declined: "insufficient_funds",
  missing: "unknown_transaction",
  hasEvent: true,
  proven: "3800",
  forged: "state_root_mismatch",
  hasNodeApis: false,
};
// For this platform, an import of a Node module is an error.
const bundled = await build({
  entryPoints: [join(import.meta.dirname, "scenario.js")],
  bundle: true,
  format: "esm",
  platform: "browser",
  write: false,
});
const bundle = bundled.outputFiles[0].text;

test("a page of an allowed origin pays and verifies proofs, and other pages cannot", async (t) => {
  const server = createServer((request, response) => {
    const isScript = request.url === "/scenario.js";
    response.setHeader("content-type", isScript ? "text/javascript" : "text/html").end(isScript ? bundle : "<p>Shop");
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  const onPath = process.env.PATH.split(delimiter).map((directory) => join(directory, "chromium"));
  // Every name under .localhost leads to the server, so the allowed origin needs no fixed port.
  const args = [`--host-resolver-rules=MAP *.localhost 127.0.0.1:${server.address().port}`];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? onPath.find(existsSync), args });
  t.after(() => browser.close());
  const runAt = async (origin) => {
    const page = await browser.newPage();
    await page.goto(origin);
    return page.evaluate(async (setup) => {
      const status = await fetch(`${setup.node}/v1/status`).catch(() => null);
      return status ? (await import("/scenario.js")).run(setup) : "blocked";
    }, setup);
  };
  assert.deepEqual(await runAt(process.env.KANJO_ORIGIN), expected);
  assert.equal(await runAt("http://other.localhost"), "blocked");
});

test("a worker without Node's APIs pays and verifies proofs", () => {
  const cwd = mkdtempSync(`${process.env.KANJO_DEV}-`);
  const handler = `async test() { console.log(JSON.stringify(await run(${JSON.stringify(setup)}))); }`;
  writeFileSync(join(cwd, "worker.js"), `${bundle}\nexport default { ${handler} };`);
  const worker = `modules = [(name = "worker.js", esModule = embed "worker.js")], compatibilityDate = "2025-01-01"`;
  const services = `(name = "main", worker = (${worker})), (name = "internet", network = (allow = ["local"]))`;
  const config = `using Workerd = import "/workerd/workerd.capnp"; const config :Workerd.Config = (services = [${services}]);`;
  writeFileSync(join(cwd, "config.capnp"), config);
  const output = execFileSync(workerd.default, ["test", "config.capnp"], { cwd, encoding: "utf8" });
  assert.deepEqual(JSON.parse(output.match(/\{.*\}/)[0]), expected);
});
