import { defineMessages } from "@/app/i18n";
import en from "./en.json";
import ja from "./ja.json";

export const useT = defineMessages("console", en, ja);
