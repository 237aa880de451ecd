import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { problems } from "./lint.js";

const CLEAN = "export const amount: number = 1;\n";
const UNTYPED = "export const amount: any = 1;\n";

/** Lints a repository that has `files`, and one exempt file with a violation. */
async function lint(files, exempt = ["web/src/old.ts"]) {
  const root = mkdtempSync(join(tmpdir(), "kanjo-eslint-"));
  const all = { "web/tsconfig.json": '{ "include": ["src", "test"] }', "web/src/old.ts": UNTYPED, ...files };
  try {
    for (const [file, text] of Object.entries(all)) {
      mkdirSync(dirname(join(root, file)), { recursive: true });
      writeFileSync(join(root, file), text);
    }
    return (await problems(root, exempt, ["web"])).join("\n");
  } finally {
    rmSync(root, { recursive: true });
  }
}

test("a repository without new files passes, as does a clean new file", async () => {
  assert.equal(await lint({}), "");
  assert.equal(await lint({ "web/src/new.ts": CLEAN, "web/dist/built.d.ts": UNTYPED }), "");
});

test("a violation in a new file fails, wherever the file is", async () => {
  for (const file of ["web/src/New.tsx", "web/test/new.spec.ts", "contracts/[id].mts", ".ci/new.cts"]) {
    assert.ok((await lint({ [file]: UNTYPED })).includes(`${file}:1:22: Unexpected any`), file);
  }
});

test("the web application follows the rules of hooks, including their warnings", async () => {
  const hook = (body) => ({ "web/src/new.ts": `import { useEffect } from "react";\nexport function useLog${body}` });
  assert.match(await lint(hook("(a: number) { if (a) useEffect(() => {}); }")), /rules-of-hooks/);
  assert.match(await lint(hook("(a: number) { useEffect(() => console.log(a), []); }")), /exhaustive-deps/);
});

test("a new file that no type checker reads fails", async () => {
  assert.match(await lint({ "web/scripts/new.ts": CLEAN }), /^web\/scripts\/new.ts: is not type-checked/);
});

test("a deleted file must leave the list", async () => {
  assert.match(await lint({}, ["web/src/old.ts", "web/src/gone.ts"]), /^web\/src\/gone.ts: is gone/);
});
