/** The frame of the explorer and the console: top bar, navigation and main region. */

import { Button } from "@mantine/core";
import type { LucideIcon } from "lucide-react";
import { type ComponentProps, type ReactNode, useEffect, useRef } from "react";
import { Link, useLocation } from "react-router";
import { ErrorBoundary } from "../components/states";
import { ConnectionBanner } from "./Connected";
import { useCommon } from "./i18n";
import { Preferences } from "./Preferences";

export interface NavigationItem {
  /** An absolute route. The item with the longest route that matches is the current one. */
  to: string;
  label: string;
  icon?: LucideIcon;
  /** Shown after the label, such as the number of open items. */
  badge?: ReactNode;
}

interface NavigationProps extends ComponentProps<"nav"> {
  items: NavigationItem[];
  /** The current item if none matches. */
  fallback?: NavigationItem;
}

function Navigation({ items, fallback, ...nav }: NavigationProps) {
  const { pathname } = useLocation();
  const matching = items.filter(({ to }) => to === pathname || `${pathname}/`.startsWith(`${to}/`));
  const current = matching.sort((a, b) => b.to.length - a.to.length)[0] ?? fallback;
  // On a phone the items scroll sideways, and the current one could be out of sight.
  const list = useRef<HTMLElement>(null);
  useEffect(() => {
    const link = list.current!.querySelector<HTMLElement>("[aria-current]");
    if (link) list.current!.scrollLeft = link.offsetLeft - (list.current!.clientWidth - link.offsetWidth) / 2;
  }, [current?.to]);
  return (
    <nav ref={list} {...nav}>
      {items.map((item) => (
        <Link key={item.to} to={item.to} className="nav-link" aria-current={item === current || undefined}>
          {item.icon && <item.icon size={17} />}
          {item.label}
          {item.badge}
        </Link>
      ))}
    </nav>
  );
}

interface ShellProps {
  navigation: NavigationItem[];
  /** The middle of the top bar. */
  toolbar?: ReactNode;
  /** The page. Wrap what needs the ledger in `<Connected>`. */
  children: ReactNode;
}

export function Shell({ navigation, toolbar, children }: ShellProps) {
  const [t, { pathname }] = [useCommon(), useLocation()];
  const [main, shown] = [useRef<HTMLElement>(null), useRef(pathname)];
  // As after a page load, keyboard and screen reader continue at the top of the new page.
  useEffect(() => {
    if (shown.current === pathname) return;
    shown.current = pathname;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pathname]);
  const areas = [
    { to: "/", label: t("areas.explorer") },
    { to: "/console", label: t("areas.console") },
    { to: "/wallet", label: t("areas.wallet") },
  ];
  return (
    <>
      <header className="top-bar">
        <Button className="skip-link" pos="fixed" onClick={() => main.current?.focus()}>
          {t("skip")}
        </Button>
        <Link to="/" className="brand" aria-label="Kanjo">
          <img src="/icon.svg" alt="" width={28} height={28} />
          <span>Kanjo</span>
        </Link>
        <Navigation items={areas} fallback={areas[0]} className="areas" aria-label={t("areas.label")} />
        <div className="top-bar-center">{toolbar}</div>
        <Preferences />
      </header>
      <ConnectionBanner />
      <div className="frame">
        <Navigation items={navigation} className="sidebar" aria-label={t("pages")} />
        <main ref={main} className="content" tabIndex={-1}>
          <ErrorBoundary resetKey={pathname}>{children}</ErrorBoundary>
        </main>
      </div>
    </>
  );
}
