// The rules of ESLint for tests/lint/standard.py. This file is here because the npm packages are.
import js from "@eslint/js";
import globals from "globals";

export default [
  { files: ["**/*.{js,mjs,cjs}", "**/!(*.*)"], ...js.configs.recommended },
  // Tests also pass functions to the browser.
  {
    ignores: ["clusterd/web/assets/**"],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
  // The scripts of the console declare the names that they share in `global` and `exported`
  // comments.
  {
    files: ["clusterd/web/assets/**/*.js"],
    languageOptions: { sourceType: "script", globals: globals.browser },
  },
];
