/** Forms whose transaction an officer reviews, and then signs alone. */

import { useKanjo } from "@/app/connection";
import { Facts, Panel } from "@/components";
import { InvalidArgumentError, type Kanjo } from "@kanjo/sdk";
import { Alert, Button, Stack, Text, TextInput, type TextInputProps } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { Check } from "lucide-react";
import { type ComponentProps, type ReactNode, useState } from "react";
import { type Content, type Officer, useSubmission } from "./approvals/Officer";
import { Signing } from "./approvals/status";
import { useT } from "./messages";
import { Failure, focus, submitting } from "./shared";

export const IdInput = (props: TextInputProps) => (
  <TextInput required spellCheck={false} autoComplete="off" {...props} />
);

export const AmountInput = (props: TextInputProps) => (
  <TextInput name="amount" inputMode="decimal" autoComplete="off" {...props} />
);

export const DateInput = (props: TextInputProps) => <TextInput type="date" min="1900-01-01" {...props} />;

/** A transaction, and all that it says. */
export interface Draft {
  facts: ComponentProps<typeof Facts>["items"];
  details?: ReactNode;
  content: Content;
}

export function SignButton({
  officer,
  content,
  label,
  onDone,
}: {
  officer: Officer;
  content: Content;
  label: string;
  onDone: () => void;
}) {
  const submission = useSubmission(officer, content, onDone);
  return (
    <>
      <Failure error={submission.error} />
      <Button loading={submission.isPending} onClick={() => submission.mutate()}>
        {label}
      </Button>
    </>
  );
}

interface Props {
  title: string;
  /** Says who must sign, and what cannot be undone. */
  hint: string;
  draftOf: (kanjo: Kanjo, form: FormData) => Promise<Draft>;
  /** Offers a way out of an error of `draftOf`. */
  remedy?: (error: unknown, retry: () => void) => ReactNode;
  children: ReactNode;
}

export function SignedForm({ title, hint, draftOf, remedy, children }: Props) {
  const [t, kanjo, [isDone, setDone]] = [useT(), useKanjo(), useState(false)];
  const drafting = useMutation({
    mutationFn: (form: FormData) => draftOf(kanjo, form),
    onMutate: () => setDone(false),
  });
  const { data: draft, error, reset } = drafting;
  const malformed = error instanceof InvalidArgumentError && (error.field === "amount" ? "badAmount" : "badId");
  const onDone = () => (setDone(true), reset());
  return (
    <Panel title={title}>
      <Stack gap="sm">
        {isDone && <Alert color="green" icon={<Check size={18} />} title={t("forms.done")} />}
        <Text size="sm">{hint}</Text>
        <form onSubmit={submitting(drafting.mutate)} hidden={!!draft}>
          <Stack gap="sm">
            {children}
            <Failure error={malformed ? new Error(t(`propose.${malformed}`)) : error} />
            <Button type="submit" loading={drafting.isPending}>
              {t("propose.review")}
            </Button>
          </Stack>
        </form>
        {remedy?.(error, () => drafting.mutate(drafting.variables!))}
        {draft && (
          <Stack ref={focus} tabIndex={-1} className="focus-target">
            <Facts items={draft.facts} />
            {draft.details}
            <Signing>
              {(officer) => (
                <SignButton
                  key={officer.user}
                  {...{ officer, onDone }}
                  content={draft.content}
                  label={t("forms.sign")}
                />
              )}
            </Signing>
            <Button variant="subtle" color="gray" onClick={reset}>
              {t("propose.edit")}
            </Button>
          </Stack>
        )}
      </Stack>
    </Panel>
  );
}
