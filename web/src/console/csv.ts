/**
 * CSV (RFC 4180) that a spreadsheet opens without changing or running anything in it. The rules are those of
 * `kanjo_api::spreadsheet`, and both pass the cases in `testing/spreadsheet-cells.json`.
 */

const MONTH =
  "(jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|nov(ember)?|dec(ember)?)";
const TIME = String.raw`(D+:D{1,2}(:D{1,2}(\.D+)?)?( ?[ap]m?)?|D{1,2} [ap]m?)`;
const DATES = [
  "(D{1,2}|D{4})[-/]D{1,2}([-/]D{1,2})?|D{1,2}[-/](D{1,2}[-/])?D{4}|(D+年)?D+月(D+日)?",
  `D{1,2}[-/. ]*${MONTH}([-/., ]*D{2,4})?|${MONTH}([-/., ]*D{1,4}){1,2}`,
];
const FORMS = [
  String.raw`\(?[$€£¥]? ?[.,]?D(D|[.,' ])*([%$€£¥]|e[+-]?D+)?\)?|D+ D+/D+`,
  `(${DATES.join("|")})( ${TIME})?|${TIME}`,
  "true|false|#N/A|#[a-z/0]+[!?]",
];
/** What a spreadsheet takes for a number, a date, a time, a truth value or an error. */
const CONVERTED = new RegExp(`^ *(${FORMS.join("|")}) *$`.replaceAll("D", "[0-9０-９]"), "i");
const CONVERTED_LENGTH_MAX = 255;

function isConverted(text: string): boolean {
  // Excel drops leading zeros, and shows twelve digits or more with an exponent.
  if (/^\d*$/.test(text)) return /^(0\d|\d{12})/.test(text);
  return text.length <= CONVERTED_LENGTH_MAX && CONVERTED.test(text);
}

/** Returns the cell for a text. It starts with an added apostrophe if a spreadsheet would run it or change it. */
export function escape(text: string): string {
  if (isConverted(text)) return `'${text}`;
  // Where the decimal mark is a comma, a semicolon starts a cell despite any quotes.
  return text.replace(/(^|;)(?=[\t\r\n']|[\s"]*[=+\-@＝＋－＠])/g, "$1'");
}

const quoted = (cell: string) => (/^[\w.:+-]*$/.test(cell) ? cell : `"${cell.replaceAll('"', '""')}"`);

/** A column of a file. Its cells stay numbers or dates unless it `isText`. */
export interface CsvColumn {
  title: string;
  isText: boolean;
}

/** Returns a table as CSV. Its byte order mark makes Excel read it as UTF-8. */
export function toCsv(columns: CsvColumn[], rows: (string | null)[][]): string {
  const cell = (value: string | null, index: number) => (columns[index]?.isText ? escape(value ?? "") : (value ?? ""));
  const table = [columns.map((it) => escape(it.title)), ...rows.map((row) => row.map(cell))];
  return `\ufeff${table.map((row) => `${row.map(quoted).join(",")}\r\n`).join("")}`;
}
