import { expect, test } from "@playwright/test";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { escape } from "../../src/console/csv";

test("exported text is escaped as on the command line", () => {
  const file = resolve(import.meta.dirname, "../../../testing/spreadsheet-cells.json");
  const cases: { marked: string[]; unchanged: string[]; others: [string, string][] } = JSON.parse(
    readFileSync(file, "utf8"),
  );
  expect(cases.marked.map(escape)).toEqual(cases.marked.map((it) => `'${it}`));
  expect(cases.unchanged.map(escape)).toEqual(cases.unchanged);
  expect(cases.others.map(([text]) => [text, escape(text)])).toEqual(cases.others);
});
