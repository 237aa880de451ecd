/** The wallet's messages and small building blocks. */

import { InvalidArgumentError, KanjoError, type ledger, ProofError } from "@kanjo/sdk";
import { ActionIcon, Alert, Button, type ButtonProps, type ElementProps } from "@mantine/core";
import { useClipboard } from "@mantine/hooks";
import { Check, ChevronLeft, ChevronRight, Copy, Fingerprint, type LucideIcon, TriangleAlert } from "lucide-react";
import encodeQR from "qr";
import { Fragment, type ReactNode, useEffect, useMemo, useRef } from "react";
import { Link } from "react-router";
import { defineMessages, useCommon } from "@/app/i18n";
import { Loaded, useErrorText } from "@/components/states";
import { fingerprint } from "./links";
import en from "./messages/en.json";
import ja from "./messages/ja.json";

export const useT = defineMessages("wallet", en, ja);

interface ScreenProps {
  title: string;
  /** The route above this screen. */
  back?: string;
  aside?: ReactNode;
  children: ReactNode;
}

/** A screen with its only heading, at which keyboard and screen reader continue. */
export function Screen({ title, back, aside, children }: ScreenProps) {
  const [t, heading] = [useT(), useRef<HTMLHeadingElement>(null)];
  useEffect(() => {
    document.title = `${title} · Kanjo`;
    heading.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);
  return (
    <div className="screen">
      <header>
        {back && (
          <ActionIcon
            component={Link}
            to={back}
            variant="subtle"
            color="gray"
            size={40}
            ml={-10}
            className="screen-only"
            aria-label={t("back")}
          >
            <ChevronLeft />
          </ActionIcon>
        )}
        <h1 ref={heading} tabIndex={-1}>
          {title}
        </h1>
        {aside}
      </header>
      {children}
    </div>
  );
}

/** Explains an error, if there is one. */
export function Problem({ error }: { error: unknown }) {
  const [t, common, errorText] = [useT(), useCommon(), useErrorText()];
  if (!error) return null;
  const code =
    error instanceof InvalidArgumentError && error.field === "amount" ? "bad_amount" : (error as KanjoError).code;
  const text =
    error instanceof KanjoError && /^\w+$/.test(code) ? t.or(`errors.${code}`, errorText(error)) : errorText(error);
  return (
    <Alert color="red" icon={<TriangleAlert />}>
      {error instanceof ProofError ? common("proof.failedMeaning") : text}
    </Alert>
  );
}

/** Renders like `Loaded`, but explains a false answer in a customer's words. */
export const Proven: typeof Loaded = (props) =>
  props.query.error instanceof ProofError ? <Problem error={props.query.error} /> : <Loaded {...props} />;

/** The button that leads to the passkey's prompt. */
export function PasskeyButton(props: ButtonProps & ElementProps<"button", keyof ButtonProps>) {
  return <Button size="lg" className="wrapping" leftSection={<Fingerprint size={22} />} {...props} />;
}

/** A QR code, and a button that copies its text. A screen has no stains, so larger dots beat redundancy. */
export function QrCode({ text, label }: { text: string; label: string }) {
  const [t, clipboard] = [useT(), useClipboard()];
  const source = useMemo(
    () => `data:image/svg+xml,${encodeURIComponent(encodeQR(text, "svg", { border: 4, ecc: "low" }))}`,
    [text],
  );
  return (
    <div className="qr">
      <img src={source} alt={label} data-text={text} />
      <Button
        variant="subtle"
        leftSection={clipboard.copied ? <Check size={16} /> : <Copy size={16} />}
        onClick={() => clipboard.copy(text)}
      >
        {t(clipboard.copied ? "copied" : "copy")}
      </Button>
    </div>
  );
}

export const KeyCode = ({ value }: { value: ledger.PublicKey }) => (
  <span className="key-code">{fingerprint(value)}</span>
);

/** A whole id, in groups that people can compare. */
export function FullId({ value }: { value: string }) {
  return (
    <span className="full-id">
      {value.match(/.{1,4}/g)!.map((group, index) => (
        <span key={index}>{group}</span>
      ))}
    </span>
  );
}

export type Term = readonly [string, ReactNode] | false | "" | null | undefined;

/** A card of names and values. Items that are not pairs are left out. */
export function TermList({ items }: { items: readonly Term[] }) {
  return (
    <dl className="card terms">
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

/** How a payment or request has ended. `state` selects the colour. */
export const Outcome = ({ state, icon, title }: { state: string; icon: ReactNode; title: string }) => (
  <div className="outcome" data-state={state} role="status">
    <span>{icon}</span>
    <h2>{title}</h2>
  </div>
);

interface RowProps {
  icon: LucideIcon;
  title: ReactNode;
  children?: ReactNode;
}

/** The content of a row that leads elsewhere. */
export function RowContent({ icon: Icon, title, children }: RowProps) {
  return (
    <>
      <span className="badge">
        <Icon size={19} />
      </span>
      <span className="grow">
        <strong>{title}</strong>
        {children && <small>{children}</small>}
      </span>
      <ChevronRight size={18} className="dimmed" />
    </>
  );
}

export const LinkRow = ({ to, ...content }: RowProps & { to: string }) => (
  <Link to={to} className="row">
    <RowContent {...content} />
  </Link>
);
