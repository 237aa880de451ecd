/** Page structure. Mantine's grids write style elements, so use these instead. */

import { Group } from "@mantine/core";
import { type CSSProperties, Fragment, type ReactNode, useEffect, useId } from "react";

interface Section {
  description?: ReactNode;
  /** Controls at the end of the heading's line. */
  actions?: ReactNode;
  children?: ReactNode;
}

function Heading({ description, actions, children }: Section) {
  return (
    <header>
      <div style={{ minWidth: 0 }}>
        {children}
        {description && <div className="dimmed">{description}</div>}
      </div>
      {actions && <Group gap="xs">{actions}</Group>}
    </header>
  );
}

/** A page with its only `h1`. `heading` replaces the title on the page, but not in the tab. */
export function Page({ title, heading, children, ...rest }: Section & { title: string; heading?: ReactNode }) {
  useEffect(() => void (document.title = `${title} · Kanjo`), [title]);
  return (
    <div className="page">
      <Heading {...rest}>
        <h1>{heading ?? title}</h1>
      </Heading>
      {children}
    </div>
  );
}

/** A card. `flush` removes the padding, for a table. */
export function Panel({ title, flush, children, ...rest }: Section & { title?: ReactNode; flush?: boolean }) {
  const id = useId();
  return (
    <section className="panel" aria-labelledby={title ? id : undefined}>
      {title && (
        <Heading {...rest}>
          <h2 id={id}>{title}</h2>
        </Heading>
      )}
      {flush ? children : <div className="panel-body">{children}</div>}
    </section>
  );
}

/** As many equal columns of at least `min` pixels as fit. */
export function Columns({ min = 400, children }: { min?: number; children: ReactNode }) {
  return (
    <div className="columns" style={{ "--column-min": `${min}px` } as CSSProperties}>
      {children}
    </div>
  );
}

/** One key figure. Put several in `<Columns min={150}>`. */
export function Stat({ label, note, children }: { label: string; note?: ReactNode; children: ReactNode }) {
  return (
    <div className="panel stat" role="group" aria-label={label}>
      <div className="dimmed">{label}</div>
      <strong>{children}</strong>
      {note && <small className="dimmed">{note}</small>}
    </div>
  );
}

/** Pairs of a name and a value. Items that are not pairs are left out. */
export function Facts({ items }: { items: (readonly [ReactNode, ReactNode] | false | "" | null | undefined)[] }) {
  return (
    <dl className="facts">
      {items.map(
        (item, index) =>
          item && (
            <Fragment key={index}>
              <dt>{item[0]}</dt>
              <dd>{item[1]}</dd>
            </Fragment>
          ),
      )}
    </dl>
  );
}
