// Checks that each area's English and Japanese messages have the same keys and placeholders.
import { readdirSync, readFileSync } from "node:fs";

/** Returns `key {{placeholder}}…` for each message. Japanese has no singular. */
function signatures(tree, prefix = "") {
  return Object.entries(tree).flatMap(([name, value]) => {
    if (typeof value !== "string") return signatures(value, `${prefix}${name}.`);
    const placeholders = new Set(value.match(/{{.*?}}/g)?.sort());
    return name.endsWith("_one") ? [] : [[prefix + name, ...placeholders].join(" ")];
  });
}

for (const path of readdirSync("src", { recursive: true }).filter((it) => it.endsWith("en.json"))) {
  const files = [`src/${path}`, `src/${path.replace(/en\.json$/, "ja.json")}`];
  const messages = files.map((file) => signatures(JSON.parse(readFileSync(file, "utf8"))));
  files.forEach((file, index) => {
    for (const missing of messages[1 - index].filter((it) => !messages[index].includes(it))) {
      console.error(`${file} lacks: ${missing}`);
      process.exitCode = 1;
    }
  });
}
