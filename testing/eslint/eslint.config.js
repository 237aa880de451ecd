// The paths are relative to the root of the repository.
import js from "@eslint/js";
import reactHooks from "eslint-plugin-react-hooks";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

export default defineConfig(
  { files: ["**/*.{ts,tsx,mts,cts}"], extends: [js.configs.recommended, typescript.configs.recommended] },
  // Not the tests: Playwright's fixtures call a function `use`, which is no hook.
  { files: ["web/src/**/*.{ts,tsx}"], extends: [reactHooks.configs.flat.recommended] },
);
