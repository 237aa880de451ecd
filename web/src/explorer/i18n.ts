import { defineMessages } from "@/app/i18n";
import en from "./messages/en.json";
import ja from "./messages/ja.json";

export const useT = defineMessages("explorer", en, ja);

/** Returns a function that names a field, operation or state of the ledger, such as `create_user`. */
export function useTerm(): (name: string) => string {
  const t = useT();
  return (field) => {
    const name = field.replace(/_minor$/, "");
    const words = name.replace(/_ms$/, "").replaceAll("_", " ");
    return t.or(`terms.${name}`, words.charAt(0).toUpperCase() + words.slice(1));
  };
}
