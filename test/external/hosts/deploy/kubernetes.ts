/** Installs the chart or kubernetes.yaml in a real API server, whose controllers then create and replace the pods. */
import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { DEPLOY, renderManifest } from '../../../../bin/tools/manifest.ts';
import { type Host, run } from '../host.ts';
import { execute, forward } from './container.ts';
import { CORE, type ControlPlane, NAMESPACE, startControlPlane } from './control-plane.ts';
import { type Address, type Deployment, GATEWAY, http, waitFor } from './deployment.ts';
import { Kubelet, type RunningPod } from './kubelet.ts';

const CHART = join(DEPLOY, 'chart');
const SETS = `/apis/apps/v1/namespaces/${NAMESPACE}/statefulsets`;
const PATHS: Record<string, string> = {
  Service: `${CORE}/services`,
  StatefulSet: SETS,
  PodDisruptionBudget: `/apis/policy/v1/namespaces/${NAMESPACE}/poddisruptionbudgets`,
};

interface Service {
  readonly metadata: { name: string; annotations?: { host?: string } };
  readonly spec: {
    readonly type: string;
    readonly selector: Record<string, string>;
    readonly publishNotReadyAddresses?: boolean;
    readonly ports: { name: string; port: number; targetPort: number; nodePort: number }[];
  };
}

class Cluster {
  readonly api: ControlPlane;
  readonly kubelet: Kubelet;
  readonly published: (Address & { service: string; listener: string })[] = [];

  constructor(api: ControlPlane, hosts: readonly Host[]) {
    this.api = api;
    this.kubelet = new Kubelet(api, hosts);
    void this.kubelet.run();
  }

  async helm(...args: string[]): Promise<void> {
    await execute('helm', [...args, '--kubeconfig', this.api.kubeconfig]);
  }

  /** Stands in for load balancers, node ports and DNS. Each Service gets the host name of its annotation `host`. */
  async publish(isWanted: (service: Service) => boolean): Promise<void> {
    const { items } = await this.api.call<{ items: Service[] }>('GET', `${CORE}/services`);
    for (const { metadata, spec } of items.filter(isWanted)) {
      if (this.published.some(({ service }) => service === metadata.name)) continue;
      const ip = spec.type === 'NodePort' ? GATEWAY : `10.0.0.${100 + this.published.length}`;
      const host = metadata.annotations?.host ?? ip;
      if (ip !== GATEWAY) run(`ip addr add ${ip}/24 dev br0`);
      appendFileSync('/run/hosts', `${ip} ${host}\n`);
      const matches = ({ pod, isReady }: RunningPod): boolean =>
        (isReady || spec.publishNotReadyAddresses === true) &&
        Object.entries(spec.selector).every(([key, value]) => pod.metadata.labels[key] === value);
      let turn = 0;
      for (const { name, targetPort, ...ports } of spec.ports) {
        const port = spec.type === 'NodePort' ? ports.nodePort : ports.port;
        forward(ip, port, () => {
          const pods = [...this.kubelet.pods.values()].filter(matches);
          const pod = pods[turn++ % pods.length];
          return pod && { host: pod.container.host.ip, port: targetPort };
        });
        this.published.push({ host, port, service: metadata.name, listener: name });
      }
    }
  }

  async rolledOut(): Promise<void> {
    await waitFor('the rollout', async () => {
      type Numbers = Record<'metadata' | 'spec' | 'status', Record<string, number>>;
      const { metadata, spec, status } = await this.api.call<Numbers>('GET', `${SETS}/callboard`);
      const counts = [status.updatedReplicas, status.readyReplicas];
      return status.observedGeneration === metadata.generation && counts.every((count) => count === spec.replicas);
    });
  }

  /** Checks that `change` replaces every pod, and stops each only while all others are in sync. */
  async roll(scheme: string, change: () => Promise<unknown>): Promise<void> {
    let stopped = 0;
    this.kubelet.beforeStop = async (stopping) => {
      stopped++;
      for (const other of this.kubelet.pods.values()) {
        if (other === stopping) continue;
        const url = `${scheme}://${other.container.host.ip}:7680/health/in-sync`;
        const { status, body } = await http(url, { rejectUnauthorized: false });
        assert.equal(status, 200, `${stopping.pod.metadata.name} is stopped while ${url} says ${body}`);
      }
    };
    await change();
    await this.rolledOut();
    assert.equal(stopped, this.kubelet.pods.size);
    this.kubelet.beforeStop = async () => {};
  }

  #isReplaced(old: RunningPod): boolean {
    return (this.kubelet.pods.get(old.pod.metadata.name) ?? old) !== old;
  }

  async crashAll(): Promise<void> {
    const pods = [...this.kubelet.pods.values()];
    await Promise.all(pods.map(({ container }) => container.stop('SIGKILL')));
    await this.api.call('DELETE', `${CORE}/pods`);
    await waitFor('new pods', () => pods.every((old) => this.#isReplaced(old)));
    await this.rolledOut();
  }

  async evictTwo(): Promise<void> {
    const evict = (name: string) =>
      this.api.call('POST', `${CORE}/pods/${name}/eviction`, {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { name },
      });
    const before = this.kubelet.pods.get('callboard-1') as RunningPod;
    await waitFor('the first eviction', () => evict('callboard-1'));
    await assert.rejects(evict('callboard-2'), /429.*disruption budget/s);
    await waitFor('a new pod', () => this.#isReplaced(before));
    await this.rolledOut();
  }

  async describe(service: string, ca: string | undefined): Promise<Omit<Deployment, 'operations'>> {
    await this.rolledOut();
    return {
      password: (await this.kubelet.secret('callboard')).CALLBOARD_ADMIN_PASSWORD as string,
      ca,
      addresses: (listener) =>
        this.published
          .filter((one) => one.service === service && one.listener === listener)
          .map(({ host, port }) => ({ host, port })),
      isPublished: ({ host, port }) => this.published.some((one) => one.host === host && one.port === port),
      exec: (...command) => (this.kubelet.pods.get('callboard-0') as RunningPod).container.exec(...command),
    };
  }
}

const isExternal = ({ spec }: Service): boolean => spec.type !== 'ClusterIP';

/** With load balancers, and the certificates that the chart creates. */
export async function startChart(hosts: readonly Host[], folder: string): Promise<Deployment> {
  const cluster = new Cluster(await startControlPlane(folder), hosts);
  const values = [
    '--set',
    'external.enabled=true,external.domain=mq.test',
    '--set-json',
    'external.annotations={"host":"{host}"}',
  ];
  await cluster.helm('lint', '--strict', CHART, ...values);
  await cluster.helm('install', 'callboard', CHART, ...values);
  await cluster.publish(isExternal);
  const upgrade = (value: string) => cluster.helm('upgrade', 'callboard', CHART, '--reuse-values', '--set', value);
  const secrets = () => Promise.all(['callboard', 'callboard-tls'].map((name) => cluster.kubelet.secret(name)));
  const installed = await secrets();
  const deployment = await cluster.describe('callboard-external', installed[1]?.['ca.crt']);
  const operations = {
    async 'roll out a new setting'() {
      await cluster.roll('https', () => upgrade('settings.topics.retentionMs=3d'));
      assert.deepEqual(await secrets(), installed);
      assert.match(await deployment.exec('callboard', 'config', 'get', 'topics.retentionMs'), /3d/);
    },
    'evict one pod, but not two': () => cluster.evictTwo(),
    async 'scale up to four pods'() {
      const before = [...cluster.kubelet.pods.values()];
      await upgrade('replicas=4');
      await cluster.publish(isExternal);
      await cluster.rolledOut();
      assert.ok(before.every(({ isStopping }) => !isStopping));
      await deployment.exec('callboard', 'cluster', 'rebalance');
    },
    'kill all pods': () => cluster.crashAll(),
    async 'renew the certificate, and scale down to three pods'() {
      await cluster.api.call('DELETE', `${CORE}/secrets/callboard-tls`);
      await deployment.exec('callboard', 'node', 'remove', '4');
      await upgrade('replicas=3');
      const renewed = await cluster.kubelet.secret('callboard-tls');
      assert.equal(renewed['ca.crt'], deployment.ca);
      assert.notEqual(renewed['tls.crt'], installed[1]?.['tls.crt']);
      await waitFor('the pod to end', () => !cluster.kubelet.pods.has('callboard-3'));
    },
  };
  return { ...deployment, operations };
}

/** With node ports, and a certificate for clients that names no pod. */
export async function startChartWithNodePorts(hosts: readonly Host[], folder: string): Promise<Deployment> {
  const cluster = new Cluster(await startControlPlane(folder), hosts);
  await execute(join(DEPLOY, 'make-secrets.sh'), [GATEWAY], { cwd: folder });
  const read = (name: string) => [name, readFileSync(join(folder, 'certs/tls', name), 'utf8')];
  const stringData = Object.fromEntries(['tls.crt', 'tls.key', 'ca.crt'].map(read));
  await cluster.api.call('POST', `${CORE}/secrets`, { metadata: { name: 'supplied' }, stringData });
  const values = `external.enabled=true,external.type=NodePort,external.host=${GATEWAY},tls.secretName=supplied`;
  await cluster.helm('install', 'callboard', CHART, '--set', values);
  await cluster.publish(isExternal);
  return { ...(await cluster.describe('callboard-external', stringData['ca.crt'])), operations: {} };
}

/** The clients are inside Kubernetes, so they can resolve the pods' names. */
export async function startManifest(hosts: readonly Host[], folder: string): Promise<Deployment> {
  const text = readFileSync(join(DEPLOY, 'kubernetes.yaml'), 'utf8');
  assert.equal(text, renderManifest(), 'kubernetes.yaml is out of date; run "npm run generate -- manifest"');
  const cluster = new Cluster(await startControlPlane(folder), hosts);
  const stringData = { CALLBOARD_CLUSTER_TOKEN: crypto.randomUUID(), CALLBOARD_ADMIN_PASSWORD: crypto.randomUUID() };
  await cluster.api.call('POST', `${CORE}/secrets`, { metadata: { name: 'callboard' }, stringData });
  for (const object of parseAllDocuments(text).map((document) => document.toJS()))
    await cluster.api.call('POST', `${PATHS[object.kind]}?fieldValidation=Strict`, object);
  await cluster.publish(({ metadata }) => metadata.name === 'callboard');
  const deployment = await cluster.describe('callboard', undefined);
  appendFileSync('/run/hosts', readFileSync('/run/inside-hosts'));
  return { ...deployment, isPublished: () => true, operations: {} };
}
