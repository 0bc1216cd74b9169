/** Writes Prometheus's text format. prom-client cannot export histogram buckets that were counted elsewhere. */

export const PROMETHEUS_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

export interface Family {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
}

const escaped = (text: string): string => text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');

const labelValueOf = (value: string | number): string | number =>
  typeof value === 'string' && /[\\\n"]/.test(value) ? escaped(value).replaceAll('"', '\\"') : value;

/** Collects samples in any order, and lists those of one family together, as the format requires. */
export class PrometheusText {
  readonly #families = new Map<string, string>();

  /** @param suffix is `_bucket`, `_sum` or `_count` in a histogram. */
  add(
    { name, kind, help }: Family,
    labels: Readonly<Record<string, string | number>>,
    value: number,
    suffix = '',
  ): void {
    const before = this.#families.get(name) ?? `# HELP ${name} ${escaped(help)}\n# TYPE ${name} ${kind}\n`;
    let pairs = '';
    for (const label in labels) pairs += `${pairs === '' ? '' : ','}${label}="${labelValueOf(labels[label] ?? '')}"`;
    this.#families.set(name, `${before}${name}${suffix}${pairs === '' ? '' : `{${pairs}}`} ${value}\n`);
  }

  toString(): string {
    return [...this.#families.values()].map((family) => `${family}\n`).join('');
  }
}
