/** Stands in for the scheduler and the kubelet: runs each pod of the API server on a test host, and reports its probes. */
import { chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Host, run } from '../host.ts';
import { Container, IMAGE, setInsideNames } from './container.ts';
import { CORE, type ControlPlane, NAMESPACE } from './control-plane.ts';
import { http } from './deployment.ts';

interface Probe {
  readonly httpGet: { path: string; port: string; scheme: string };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}
interface PodContainer extends Record<'startupProbe' | 'livenessProbe' | 'readinessProbe', Probe> {
  readonly command: string[];
  readonly envFrom: { secretRef: { name: string } }[];
  readonly env: { name: string; value?: string; valueFrom?: { fieldRef: { fieldPath: string } } }[];
  readonly ports: { name: string; containerPort: number }[];
  readonly volumeMounts: { name: string; mountPath: string }[];
}
interface Pod {
  readonly metadata: { name: string; uid: string; labels: Record<string, string>; deletionTimestamp?: string };
  readonly spec: {
    readonly subdomain: string;
    readonly containers: [PodContainer];
    readonly volumes: { name: string; secret?: { secretName: string; defaultMode: number } }[];
    readonly securityContext: { runAsUser: number; runAsGroup: number; fsGroup: number };
    readonly terminationGracePeriodSeconds: number;
  };
}
export interface RunningPod {
  readonly pod: Pod;
  readonly container: Container;
  isReady: boolean;
  isStopping: boolean;
}

export class Kubelet {
  readonly pods = new Map<string, RunningPod>();
  /** Runs before a deleted pod is stopped. */
  beforeStop = async (_pod: RunningPod): Promise<void> => {};
  readonly #api: ControlPlane;
  readonly #hosts: readonly Host[];

  constructor(api: ControlPlane, hosts: readonly Host[]) {
    this.#api = api;
    this.#hosts = hosts;
  }

  async run(): Promise<never> {
    const seen = new Set<string>();
    for (; ; await sleep(500)) {
      for (const pod of (await this.#api.call<{ items: Pod[] }>('GET', `${CORE}/pods`)).items) {
        const { name, uid, deletionTimestamp } = pod.metadata;
        if (!seen.has(uid)) await this.#start(pod);
        seen.add(uid);
        const running = this.pods.get(name);
        if (deletionTimestamp && running && !running.isStopping) void this.#stop(running);
      }
    }
  }

  async secret(name: string): Promise<Record<string, string>> {
    const { data } = await this.#api.call<{ data: Record<string, string> }>('GET', `${CORE}/secrets/${name}`);
    return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, atob(value)]));
  }

  async #start(pod: Pod): Promise<void> {
    const { name } = pod.metadata;
    const host = this.#hosts[Number(name.split('-').at(-1))] as Host;
    await this.#api.call('POST', `${CORE}/pods/${name}/binding`, { metadata: { name }, target: { name: host.name } });
    const { runAsUser, runAsGroup } = pod.spec.securityContext;
    const container = new Container(host, {
      hostname: name,
      user: `${runAsUser}:${runAsGroup}`,
      command: pod.spec.containers[0].command,
      environment: await this.#environmentOf(pod),
      mounts: await this.#mountsOf(pod, host),
    });
    const running = { pod, container, isReady: false, isStopping: false };
    this.pods.set(name, running);
    setInsideNames(
      [...this.pods].map(([name, one]) => `${one.container.host.ip} ${name}.${pod.spec.subdomain}.${NAMESPACE}.svc`),
    );
    container.start();
    void this.#watch(running);
  }

  async #environmentOf({ metadata, spec }: Pod): Promise<Record<string, string>> {
    const fields: Record<string, string> = { 'metadata.name': metadata.name, 'metadata.namespace': NAMESPACE };
    const environment: Record<string, string> = {};
    for (const { secretRef } of spec.containers[0].envFrom)
      Object.assign(environment, await this.secret(secretRef.name));
    for (const { name, value = '', valueFrom } of spec.containers[0].env)
      environment[name] = valueFrom
        ? (fields[valueFrom.fieldRef.fieldPath] as string)
        : value.replace(/\$\((\w+)\)/g, (whole, key) => environment[key] ?? whole);
    return { ...IMAGE.environment, ...environment };
  }

  /** As with fsGroup, root owns the volumes, and the pod has access through its group. */
  async #mountsOf({ metadata, spec }: Pod, host: Host): Promise<Record<string, string>> {
    const { fsGroup } = spec.securityContext;
    run(`chown 0:${fsGroup}`, host.disk);
    run('chmod 2775', host.disk);
    const mounts: Record<string, string> = {};
    for (const { name, mountPath } of spec.containers[0].volumeMounts) {
      const secret = spec.volumes.find((volume) => volume.name === name)?.secret;
      const folder = secret ? `/run/${metadata.uid}-${name}` : host.disk;
      mounts[mountPath] = folder;
      if (!secret) continue;
      mkdirSync(folder);
      for (const [key, value] of Object.entries(await this.secret(secret.secretName))) {
        writeFileSync(join(folder, key), value, { mode: secret.defaultMode });
        chownSync(join(folder, key), 0, fsGroup);
      }
    }
    return mounts;
  }

  /** Calls `report` with the result of each probe, until it returns true or the pod stops. */
  async #probe(running: RunningPod, probe: Probe, report: (hasPassed: boolean, hasFailed: boolean) => unknown) {
    const { path, port, scheme } = probe.httpGet;
    const number = running.pod.spec.containers[0].ports.find(({ name }) => name === port)?.containerPort;
    const url = `${scheme.toLowerCase()}://${running.container.host.ip}:${number}${path}`;
    for (let failures = 0; !running.isStopping; await sleep(probe.periodSeconds * 1_000)) {
      // The kubelet does not verify certificates either.
      const options = { rejectUnauthorized: false, signal: AbortSignal.timeout(probe.timeoutSeconds * 1_000) };
      const { status } = await http(url, options).catch(() => ({ status: 0 }));
      failures = status === 200 ? 0 : failures + 1;
      if (running.isStopping || (await report(failures === 0, failures >= probe.failureThreshold))) return;
    }
  }

  async #watch(running: RunningPod): Promise<void> {
    const { startupProbe, livenessProbe, readinessProbe } = running.pod.spec.containers[0];
    const mustNotFail = (hasFailed: boolean): void => {
      if (hasFailed) throw new Error(`a kubelet would restart ${running.pod.metadata.name}`);
    };
    await this.#report(running, false);
    await this.#probe(running, startupProbe, (hasPassed, hasFailed) => hasPassed || mustNotFail(hasFailed));
    void this.#probe(running, livenessProbe, (_hasPassed, hasFailed) => mustNotFail(hasFailed));
    await this.#probe(running, readinessProbe, async (hasPassed, hasFailed) => {
      if (running.isReady ? hasFailed : hasPassed) await this.#report(running, hasPassed);
    });
  }

  async #report(running: RunningPod, isReady: boolean): Promise<void> {
    running.isReady = isReady;
    const ready = { type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime: new Date().toISOString() };
    const status = { phase: 'Running', conditions: [ready] };
    await this.#api.call('PATCH', `${CORE}/pods/${running.pod.metadata.name}/status`, { status });
  }

  async #stop(running: RunningPod): Promise<void> {
    const { metadata, spec } = running.pod;
    running.isStopping = true;
    running.isReady = false;
    await this.beforeStop(running);
    await running.container.stop('SIGTERM', spec.terminationGracePeriodSeconds);
    this.pods.delete(metadata.name);
    await this.#api.call('DELETE', `${CORE}/pods/${metadata.name}?gracePeriodSeconds=0`);
  }
}
