/** The chart of a quantity over time. Its numbers only place points; `describe` gives exact values. */

import { formatTime } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { type ReactNode, useId } from "react";
import { Area, AreaChart, CartesianGrid, Tooltip, XAxis, YAxis } from "recharts";

const DAY_MS = 86_400_000;
const AXIS = { axisLine: false, tickLine: false, tick: { fill: "var(--ink-dimmed)", fontSize: 11 } };

interface ChartProps<Point> {
  label: string;
  points: Point[];
  value: (point: Point) => number | null;
  describe: (point: Point) => ReactNode;
  /** Whether the value holds until the next point, as a balance does. */
  isStepped?: boolean;
  color?: string;
}

export function TimeChart<Point extends { time_ms: number }>(props: ChartProps<Point>) {
  const { label, points, value, describe, isStepped, color = "var(--accent)" } = props;
  const [language, gradient] = [useLanguage(), useId()];
  const data = points.map((point) => ({ x: point.time_ms, y: value(point), point }));
  const [first = 0, last = 0] = [data[0]?.x, data.at(-1)?.x];
  const ticks = [...new Set([0.12, 0.5, 0.88].map((share) => Math.round(first + share * (last - first))))];
  const compact = new Intl.NumberFormat(language, { notation: "compact", maximumSignificantDigits: 4 });
  const tooltip = ({ payload }: { payload?: readonly { payload?: { point: Point } }[] }) => {
    const point = payload?.[0]?.payload?.point;
    return (
      point && (
        <div className="chart-tooltip" role="status">
          <div className="dimmed">{formatTime(point.time_ms, language)}</div>
          {describe(point)}
        </div>
      )
    );
  };
  return (
    <AreaChart
      responsive
      width="100%"
      height={180}
      data={data}
      aria-label={label}
      margin={{ top: 8, right: 4, bottom: 0, left: 0 }}
    >
      <defs>
        <linearGradient id={gradient} x2="0" y2="1">
          <stop offset="0" stopColor={color} stopOpacity={0.22} />
          <stop offset="1" stopColor={color} stopOpacity={0.01} />
        </linearGradient>
      </defs>
      <CartesianGrid vertical={false} stroke="var(--line)" />
      <XAxis
        {...AXIS}
        dataKey="x"
        type="number"
        domain={[first, last]}
        ticks={ticks}
        tickMargin={6}
        tickFormatter={(ms) => formatTime(ms, language, last - first > DAY_MS ? "date" : "time")}
      />
      <YAxis
        {...AXIS}
        width={48}
        tickCount={4}
        domain={isStepped ? ["auto", "auto"] : [0, "auto"]}
        tickFormatter={(it) => compact.format(it)}
      />
      <Tooltip
        content={tooltip}
        cursor={{ stroke: "var(--ink-dimmed)", strokeDasharray: "3 3" }}
        isAnimationActive={false}
      />
      <Area
        dataKey="y"
        type={isStepped ? "stepAfter" : "monotoneX"}
        stroke={color}
        strokeWidth={2}
        fill={`url(#${gradient})`}
        fillOpacity={1}
        dot={data.filter((it) => it.y !== null).length < 4 && { r: 2.5, fill: color }}
        connectNulls
        isAnimationActive={false}
      />
    </AreaChart>
  );
}
