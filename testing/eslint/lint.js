// Lints every TypeScript file of the repository that exempt.txt does not list, and checks that a type checker
// reads it.
import { ESLint } from "eslint";
import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import ts from "typescript";

const HERE = import.meta.dirname;
/** The projects on which the tests run `tsc`. */
const PROJECTS = ["examples/typescript", "sdk/typescript", "web"];
const NOT_SOURCES = [".git", ".venv", "dist", "node_modules", "target"];

function typescriptFiles(directory) {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return NOT_SOURCES.includes(entry.name) ? [] : typescriptFiles(path);
    return /\.(tsx|[cm]?ts)$/.test(entry.name) ? [path] : [];
  });
}

function typeCheckedFiles(project) {
  const { config } = ts.readConfigFile(join(project, "tsconfig.json"), ts.sys.readFile);
  return ts.parseJsonConfigFileContent(config, ts.sys, project).fileNames;
}

/** Returns the problems of the repository at `root`, one per line. Warnings count too. */
export async function problems(root, exempt, projects) {
  const all = typescriptFiles(root).map((path) => relative(root, path));
  const files = all.filter((file) => !exempt.includes(file));
  const checked = projects.flatMap((project) => typeCheckedFiles(join(root, project)));
  const eslint = new ESLint({ cwd: root, overrideConfigFile: join(HERE, "eslint.config.js"), globInputPaths: false });
  // Without files, ESLint would lint the whole directory.
  const results = files.length > 0 ? await eslint.lintFiles(files) : [];
  return [
    ...exempt.filter((file) => !all.includes(file)).map((file) => `${file}: is gone; remove it from exempt.txt`),
    ...files
      .filter((file) => !checked.includes(join(root, file)))
      .map((file) => `${file}: is not type-checked; add it to the tsconfig.json of ${projects.join(" or ")}`),
    ...results.flatMap(({ filePath, messages }) =>
      messages.map((it) => `${relative(root, filePath)}:${it.line}:${it.column}: ${it.message} (${it.ruleId})`),
    ),
  ];
}

if (process.argv[1] === import.meta.filename) {
  const exempt = readFileSync(join(HERE, "exempt.txt"), "utf8").match(/^[^#\n].*/gm) ?? [];
  const found = await problems(join(HERE, "../.."), exempt, PROJECTS);
  found.forEach((problem) => console.error(problem));
  process.exitCode = found.length > 0 ? 1 : 0;
}
