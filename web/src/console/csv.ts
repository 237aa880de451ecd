/** CSV (RFC 4180) for spreadsheets. */

function field(value: string | null): string {
  if (value === null) return "";
  // A spreadsheet would run text that anyone can put into a reference as a formula.
  const isFormula = /^\s*[=+\-@＝＋－＠]|^[\t\r]/.test(value) && !/^-\d+(\.\d+)?(e[+-]?\d+)?$/.test(value);
  // It would drop leading zeros, and all digits after the fifteenth.
  const losesDigits = /^(0\d+|\d{16,})$/.test(value);
  // Where the decimal mark is a comma, a semicolon starts a cell despite any quotes.
  const text = (isFormula || losesDigits ? `'${value}` : value).replace(/;(?=[\s"]*[=+\-@＝＋－＠])/g, ";'");
  return /^[\w.:+-]+$/.test(text) ? text : `"${text.replaceAll('"', '""')}"`;
}

/** Returns rows as CSV. Its byte order mark makes Excel read it as UTF-8. */
export const toCsv = (rows: (string | null)[][]) =>
  `\ufeff${rows.map((row) => `${row.map(field).join(",")}\r\n`).join("")}`;
