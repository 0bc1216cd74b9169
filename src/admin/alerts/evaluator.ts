/** Decides which alerts fire and clear. It does no I/O. */
import { type AlertRule, covers, MEASURES, type Measure, type Measurement } from './rules.ts';

export interface AlertEvent {
  /** Counts the cluster's events from 1, so that a receiver can drop a repeated one. */
  readonly id: number;
  readonly state: 'firing' | 'cleared';
  readonly at: number;
  readonly rule: string;
  readonly severity: AlertRule['severity'];
  readonly subject: string;
  /** Null if the alert cleared because its rule or subject is gone. */
  readonly value: number | null;
  readonly text: string;
}

export interface AlertState {
  readonly firing: readonly AlertEvent[];
  /** Oldest first. */
  readonly events: readonly AlertEvent[];
}

/** These limits keep the state within one metadata document. One rule cannot crowd out the others. */
const FIRING_MAX = 200;
const FIRING_PER_RULE_MAX = 50;
const EVENTS_MAX = 300;

/** Whether a limit has been reached, so that further alerts would be left out. */
export const isAtLimit = (firing: readonly AlertEvent[]): boolean =>
  firing.length >= FIRING_MAX ||
  firing.some(({ rule }) => firing.filter((other) => other.rule === rule).length >= FIRING_PER_RULE_MAX);

const keyOf = (rule: string, subject: string): string => `${rule}/${subject}`;

export class AlertEvaluator {
  /** Since when a value has been on the other side of its threshold, by alert and direction. */
  #crossedAt = new Map<string, number>();

  /** Returns `state` itself if nothing changes. */
  evaluate(
    state: AlertState,
    rules: readonly AlertRule[],
    read: (measure: Measure) => Measurement,
    at: number,
  ): AlertState {
    const firing = new Map(state.firing.map((event) => [keyOf(event.rule, event.subject), event]));
    const events = [...state.events];
    const record = (change: Omit<AlertEvent, 'id' | 'at'>): void => {
      const event = { ...change, id: (events.at(-1)?.id ?? 0) + 1, at };
      events.push(event);
      if (event.state === 'firing') firing.set(keyOf(event.rule, event.subject), event);
      else firing.delete(keyOf(event.rule, event.subject));
    };
    const measured = new Map(
      rules.filter(({ enabled }) => enabled).map((rule) => [rule.name, { rule, ...read(rule.measure) }]),
    );

    for (const event of state.firing) {
      const current = measured.get(event.rule);
      const applies =
        current && covers(current.rule, event.subject) && (!current.complete || current.values.has(event.subject));
      if (!applies)
        record({
          ...event,
          state: 'cleared',
          value: null,
          text: `${event.rule} cleared: the rule no longer applies to ${event.subject}`,
        });
    }

    const crossedAt = new Map<string, number>();
    for (const { rule, values, advice } of measured.values()) {
      let room = FIRING_PER_RULE_MAX - [...firing.values()].filter((event) => event.rule === rule.name).length;
      for (const [subject, value] of values) {
        const isFiring = firing.has(keyOf(rule.name, subject));
        if (!covers(rule, subject) || (value !== null && value > rule.above === isFiring)) continue;
        const key = `${isFiring}/${keyOf(rule.name, subject)}`;
        // An unknown value neither starts nor interrupts the wait.
        if (value === null && !this.#crossedAt.has(key)) continue;
        const since = this.#crossedAt.get(key) ?? at;
        crossedAt.set(key, since);
        if (value === null || at - since < rule.forMs) continue;
        if (isFiring || (room-- > 0 && firing.size < FIRING_MAX)) record(describe(rule, subject, value, advice));
      }
    }
    this.#crossedAt = crossedAt;
    return events.length === state.events.length
      ? state
      : { firing: [...firing.values()], events: events.slice(-EVENTS_MAX) };
  }
}

function describe(
  { name, severity, measure, above }: AlertRule,
  subject: string,
  value: number,
  advice: Measurement['advice'],
): Omit<AlertEvent, 'id' | 'at'> {
  const state = value > above ? 'firing' : 'cleared';
  const text = `${name} ${state}: ${subject} has ${Number(value.toFixed(1))} ${MEASURES[measure].unit} (threshold ${above})`;
  return {
    state,
    rule: name,
    severity,
    subject,
    value,
    text: advice && state === 'firing' ? `${text}. ${typeof advice === 'string' ? advice : advice(subject)}` : text,
  };
}
