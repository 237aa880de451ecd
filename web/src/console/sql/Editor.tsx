/** The SQL text editor. CodeMirror lives in a shadow root, where its styles need no style element. */

import { autocompletion } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { PostgreSQL, sql } from "@codemirror/lang-sql";
import { ensureSyntaxTree, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment, type EditorState } from "@codemirror/state";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { type Ref, useEffect, useImperativeHandle, useRef } from "react";

/** A part of the editor's text, and where it starts. */
export interface Statement {
  text: string;
  from: number;
}

export interface EditorHandle {
  /** Returns the selection, or else the statement at the cursor. */
  statement(): Statement;
  /** Adds a statement at the end, and puts the cursor into it. */
  append(text: string): void;
  /** Puts the cursor at an offset. */
  moveTo(offset: number): void;
}

const colors = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: "var(--accent)", fontWeight: "600" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--warn)" },
  { tag: tags.comment, color: "var(--ink-dimmed)", fontStyle: "italic" },
]);

const theme = EditorView.theme({
  "&": { fontSize: "0.82rem" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mantine-font-family-monospace)", lineHeight: "1.6" },
  ".cm-content": { minHeight: "150px", padding: "12px 0", caretColor: "var(--ink)" },
  ".cm-gutters": { background: "none", border: "none", color: "var(--ink-dimmed)", padding: "0 6px 0 12px" },
  ".cm-tooltip": { background: "var(--surface)", border: "1px solid var(--line)", borderRadius: "6px" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent-soft)", color: "var(--accent)" },
});

// Typing over a highlighted selection, Chromium would write a style attribute, which the content
// security policy refuses.
const overtyping = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
    view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

function statementOf(state: EditorState): Statement {
  const selection = state.selection.main;
  const all = ensureSyntaxTree(state, state.doc.length, 500)?.topNode.getChildren("Statement") ?? [];
  const current = all.findLast(
    ({ from }, index) => from < selection.head || index === 0 || (from === selection.head && all[index - 1]!.to < from),
  );
  const { from, to } = selection.empty ? (current ?? { from: 0, to: state.doc.length }) : selection;
  return { text: state.sliceDoc(from, to), from };
}

interface EditorProps {
  ref: Ref<EditorHandle>;
  label: string;
  initial: string;
  /** The columns of each table, for completion. */
  schema: Record<string, string[]> | undefined;
  onChange: (text: string) => void;
  onRun: () => void;
}

export function Editor({ ref, label, schema, ...props }: EditorProps) {
  const [host, view, latest] = [useRef<HTMLDivElement>(null), useRef<EditorView>(null), useRef(props)];
  const settings = useRef(new Compartment()).current;
  useEffect(() => void (latest.current = props));
  useEffect(() => {
    const root = host.current!.shadowRoot ?? host.current!.attachShadow({ mode: "open" });
    const run = { key: "Mod-Enter", run: () => (latest.current.onRun(), true) };
    const extensions = [
      keymap.of([run, ...defaultKeymap, ...historyKeymap]),
      [history(), lineNumbers(), autocompletion({ icons: false }), EditorView.lineWrapping, overtyping],
      [theme, syntaxHighlighting(colors), settings.of([])],
      EditorView.updateListener.of(
        (update) => update.docChanged && latest.current.onChange(update.state.doc.toString()),
      ),
    ];
    const editor = (view.current = new EditorView({ parent: root, root, doc: latest.current.initial, extensions }));
    return () => editor.destroy();
  }, []);
  useEffect(() => {
    const extensions = [
      sql({ dialect: PostgreSQL, schema, upperCaseKeywords: true }),
      EditorView.contentAttributes.of({ "aria-label": label }),
    ];
    view.current!.dispatch({ effects: settings.reconfigure(extensions) });
  }, [schema, label]);
  useImperativeHandle(ref, () => {
    const moveTo = (offset: number) => {
      view.current!.dispatch({
        selection: { anchor: Math.min(offset, view.current!.state.doc.length) },
        scrollIntoView: true,
      });
      view.current!.focus();
    };
    const append = (text: string) => {
      const { doc } = view.current!.state;
      const kept = doc.toString().trimEnd();
      const separator = kept === "" ? "" : kept.endsWith(";") ? "\n\n" : "\n;\n";
      view.current!.dispatch({ changes: { from: kept.length, to: doc.length, insert: separator + text } });
      moveTo(Infinity);
    };
    return { statement: () => statementOf(view.current!.state), append, moveTo };
  });
  return <div ref={host} className="editor" />;
}
