/** CSV (RFC 4180) for spreadsheets. */

function field(value: string | null): string {
  if (value === null) return "";
  // A spreadsheet would run text that anyone can put into a reference as a formula.
  const isFormula = /^\s*[=+\-@＝＋－＠]|^[\t\r]/.test(value) && !/^-\d+(\.\d+)?(e[+-]?\d+)?$/.test(value);
  const text = isFormula ? `'${value}` : value;
  return /^[\w.:+-]+$/.test(text) ? text : `"${text.replaceAll('"', '""')}"`;
}

/** Returns rows as CSV. Its byte order mark makes Excel read it as UTF-8. */
export const toCsv = (rows: (string | null)[][]) =>
  `\ufeff${rows.map((row) => `${row.map(field).join(",")}\r\n`).join("")}`;
