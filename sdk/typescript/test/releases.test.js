// The proofs that each release has written, which must verify for ever.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { verifyProof } from "../dist/index.js";

const FIXTURES = new URL("../../../testing/fixtures/", import.meta.url);
const read = (url) => JSON.parse(readFileSync(url, "utf8"));

test("the proofs of every release verify", () => {
  const names = readdirSync(FIXTURES, { recursive: true }).filter((name) => name.endsWith(".proof"));
  assert.ok(names.length > 0);
  for (const name of names) {
    const file = new URL(name, FIXTURES);
    assert.doesNotThrow(() => verifyProof(read(file), read(new URL("genesis.json", file))), name);
  }
});
