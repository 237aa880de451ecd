/** The controls of the top bar: the pinned ledger, the API key, language and theme. */

import { ActionIcon, Button, Group, Menu, Modal, Stack, useMantineColorScheme } from "@mantine/core";
import { useDisclosure } from "@mantine/hooks";
import { Check, KeyRound, LogOut, Monitor, Moon, Settings2, Shield, ShieldAlert, ShieldCheck, Sun } from "lucide-react";
import { SignInForm } from "./Connected";
import { useConnection } from "./connection";
import { setLanguage, useCommon, useLanguage } from "./i18n";
import { PinDetails } from "./PinDetails";
import { setApiKey, useSession } from "./session";

const LANGUAGES = [
  ["en", "English"],
  ["ja", "日本語"],
] as const;

const SCHEMES = [
  ["light", Sun],
  ["dark", Moon],
  ["auto", Monitor],
] as const;

function PinButton() {
  const [t, { pin }, { state }] = [useCommon(), useSession(), useConnection()];
  const [isOpen, { open, close }] = useDisclosure();
  const kind = state === "other-ledger" ? "mismatch" : (pin?.source ?? "none");
  const [Icon, color] = (
    {
      mismatch: [ShieldAlert, "red"],
      viewer: [ShieldCheck, "green"],
      "first-use": [Shield, "gray"],
      none: [Shield, "gray"],
    } as const
  )[kind];
  return (
    <>
      <Button
        variant="light"
        color={color}
        size="compact-sm"
        h={32}
        fw={500}
        onClick={open}
        aria-label={t(`pin.${kind}`)}
      >
        <Group gap={6} wrap="nowrap">
          <Icon size={16} />
          <span className="wide-only">{t(`pin.${kind}`)}</span>
        </Group>
      </Button>
      <Modal
        opened={isOpen}
        onClose={close}
        title={t("pin.title")}
        size="lg"
        closeButtonProps={{ "aria-label": t("close") }}
      >
        <PinDetails />
      </Modal>
    </>
  );
}

export function Preferences() {
  const [t, language, { apiKey }] = [useCommon(), useLanguage(), useSession()];
  // Suspending the transitions would write a style element.
  const { colorScheme, setColorScheme } = useMantineColorScheme({ keepTransitions: true });
  const [isSigningIn, { open, close }] = useDisclosure();
  const mark = (isChosen: boolean) => ({ rightSection: isChosen && <Check size={14} />, "aria-current": isChosen });
  return (
    <Group gap={4} wrap="nowrap">
      <PinButton />
      <Menu position="bottom-end" width={200} shadow="md" withInitialFocusPlaceholder={false}>
        <Menu.Target>
          <ActionIcon variant="subtle" color="gray" size={32} aria-label={t("settings")}>
            <Settings2 size={18} />
          </ActionIcon>
        </Menu.Target>
        <Menu.Dropdown>
          {LANGUAGES.map(([code, name]) => (
            <Menu.Item key={code} lang={code} onClick={() => setLanguage(code)} {...mark(code === language)}>
              {name}
            </Menu.Item>
          ))}
          <Menu.Divider />
          {SCHEMES.map(([scheme, Icon]) => (
            <Menu.Item
              key={scheme}
              leftSection={<Icon size={15} />}
              onClick={() => setColorScheme(scheme)}
              {...mark(scheme === colorScheme)}
            >
              {t(`theme.${scheme}`)}
            </Menu.Item>
          ))}
          <Menu.Divider />
          <Menu.Item
            leftSection={apiKey ? <LogOut size={15} /> : <KeyRound size={15} />}
            onClick={apiKey ? () => setApiKey(null) : open}
          >
            {t(apiKey ? "signIn.signOut" : "signIn.title")}
          </Menu.Item>
        </Menu.Dropdown>
      </Menu>
      <Modal
        opened={isSigningIn}
        onClose={close}
        title={t("signIn.title")}
        closeButtonProps={{ "aria-label": t("close") }}
      >
        <Stack>
          <SignInForm onDone={close} />
        </Stack>
      </Modal>
    </Group>
  );
}
