/** Checks the files in deploy/ as far as possible without a container engine. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { parse, parseAllDocuments } from 'yaml';
import { loadSettings, resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { VERSION } from '../../../src/version.ts';

const pathOf = (name: string) => join(import.meta.dirname, '../../../deploy', name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const image = Object.fromEntries([...read('Dockerfile').matchAll(/^ENV (\w+)=(.*)$/gm)].map((match) => match.slice(1)));
const settingsOf = (environment: object) =>
  resolveSettings({ environment: { ...image, ...environment }, machine: thisMachine() }).settings;

test('the chart and the manifest name the version of the package', (t) => {
  t.like(parse(read('chart/Chart.yaml')), { version: VERSION, appVersion: VERSION });
  t.true(read('kubernetes.yaml').includes(`image: callboard:${VERSION}\n`));
});

test('the Compose nodes have valid settings and different ids', (t) => {
  // Only the required variables are set, as in an .env without TLS.
  const text = read('compose.yaml')
    .replace(/\$\{\w+:\+.*\}$/gm, '""')
    .replace(/\$\{\w+:-([^}]*)\}/g, (_, fallback) => fallback || '""')
    .replace(/\$\{[^}]+\}/g, 'long-enough-secret');
  const { services } = parse(text, { merge: true });
  for (const node of [1, 2, 3])
    t.like(settingsOf(services[`node-${node}`].environment), { node, 'auth.enabled': true });
});

test('each Kubernetes pod has valid settings and finds itself in cluster.join', (t) => {
  const [container] = parseAllDocuments(read('kubernetes.yaml'))[3]?.toJS().spec.template.spec.containers ?? [];
  for (const node of [1, 2, 3]) {
    const environment: Record<string, string> = {
      POD: `callboard-${node - 1}`,
      NAMESPACE: 'default',
      CALLBOARD_CLUSTER_TOKEN: 'secret',
    };
    for (const { name, value } of container.env)
      environment[name] ??= value.replace(/\$\((\w+)\)/g, (_: string, key: string) => environment[key]);
    t.like(settingsOf(environment), { node, 'auth.enabled': true });
  }
});

test('the production settings file is valid, and the manual shows all of it', async (t) => {
  const environment = { CALLBOARD_CLUSTER_TOKEN: 'secret', CALLBOARD_CLUSTER_ADVERTISED: 'b.example.com' };
  const { settings } = await loadSettings({}, environment, pathOf('production.yaml'));
  t.like(settings, { node: 2, 'auth.enabled': true, 'kafka.host': '0.0.0.0', 'topics.replicas': 3 });
  t.true(read('../docs/guides/production.md').includes(read('production.yaml')));
});

test('the images from the sources and from the package run a node in the same way', (t) => {
  const runtimeOf = (name: string) => /^USER .*/ms.exec(read(name))?.[0];
  t.truthy(runtimeOf('Dockerfile'));
  t.is(runtimeOf('Dockerfile.package'), runtimeOf('Dockerfile'));
});
