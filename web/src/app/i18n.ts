/** Translations. Each area registers its own messages, so they are loaded with it. */

import i18next from "i18next";
import { initReactI18next, useTranslation } from "react-i18next";
import en from "../messages/en.json";
import ja from "../messages/ja.json";

export type Language = "en" | "ja";

const STORAGE_KEY = "kanjo.language";

/** The dotted keys of a tree of messages, without the suffixes of plural forms. */
type KeyOf<Tree> = {
  [Name in keyof Tree & string]: Tree[Name] extends string
    ? Name extends `${infer Stem}_${"one" | "other"}`
      ? Stem
      : Name
    : `${Name}.${KeyOf<Tree[Name]>}`;
}[keyof Tree & string];

/** Translates a key. `{{name}}` in a message stands for `values.name`; `count` selects the plural. */
export interface Translate<Tree> {
  (key: KeyOf<Tree>, values?: Record<string, string | number>): string;
  /** Translates a key that is computed from the ledger's data, and may have no message. */
  or(key: string, fallback: string): string;
}

i18next.on("languageChanged", (language) => (document.documentElement.lang = language));
void i18next.use(initReactI18next).init({
  lng: (localStorage.getItem(STORAGE_KEY) ?? navigator.language).startsWith("ja") ? "ja" : "en",
  fallbackLng: "en",
  resources: {},
  // React escapes.
  interpolation: { escapeValue: false },
});

/** Registers the messages of an area, and returns the hook that translates them. */
export function defineMessages<Tree extends object>(area: string, english: Tree, japanese: object) {
  i18next.addResourceBundle("en", area, english).addResourceBundle("ja", area, japanese);
  return function useMessages(): Translate<Tree> {
    const { t, i18n } = useTranslation(area);
    const translate = (key: string, values = {}) => t(key, values) as string;
    const or = (key: string, fallback: string) => (i18n.exists(key, { ns: area }) ? translate(key) : fallback);
    return Object.assign(translate, { or });
  };
}

/** The messages of the shell and the shared components. */
export const useCommon = defineMessages("common", en, ja);

export const useLanguage = () => useTranslation("common").i18n.language as Language;

export function setLanguage(language: Language): void {
  localStorage.setItem(STORAGE_KEY, language);
  void i18next.changeLanguage(language);
}

// Another tab has changed the language.
addEventListener("storage", ({ key, newValue }) => {
  if (key === STORAGE_KEY && (newValue === "en" || newValue === "ja")) void i18next.changeLanguage(newValue);
});
