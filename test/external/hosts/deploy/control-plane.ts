/** A Kubernetes control plane on loopback: etcd, the API server, and the controllers of StatefulSets and disruption budgets. */
import { spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { GATEWAY, http, waitFor } from './deployment.ts';

const SERVER = 'https://127.0.0.1:6443';
export const NAMESPACE = 'messaging';
export const CORE = `/api/v1/namespaces/${NAMESPACE}`;

export interface ControlPlane {
  readonly kubeconfig: string;
  /** @throws Error with the status and the body, unless the request succeeds. */
  call<T>(method: string, path: string, body?: object): Promise<T>;
}

export async function startControlPlane(folder: string): Promise<ControlPlane> {
  const token = crypto.randomUUID();
  const write = (name: string, content: string | Buffer): string => {
    writeFileSync(join(folder, name), content);
    return join(folder, name);
  };
  const start = (program: string, flags: Record<string, string>): void => {
    const log = openSync(join(folder, `${program}.log`), 'a');
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    spawn(program, args, { stdio: ['ignore', log, log] }).on('exit', (code) => {
      throw new Error(`${program} exited with ${code}`);
    });
  };
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = write('accounts.key', privateKey.export({ type: 'pkcs1', format: 'pem' }));
  const certificate = join(folder, 'apiserver/apiserver.crt');
  start('etcd', { 'data-dir': '/run/etcd' });
  start('kube-apiserver', {
    'etcd-servers': 'http://127.0.0.1:2379',
    'bind-address': '127.0.0.1',
    'advertise-address': GATEWAY,
    'cert-dir': join(folder, 'apiserver'),
    'token-auth-file': write('tokens.csv', `${token},test,test,system:masters\n`),
    'service-account-key-file': key,
    'service-account-signing-key-file': key,
    'service-account-issuer': SERVER,
    'service-cluster-ip-range': '10.96.0.0/16',
  });
  async function call<T>(method: string, path: string, body?: object): Promise<T> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const headers = { authorization: `Bearer ${token}`, 'content-type': type };
    const response = await http(SERVER + path, { method, headers, ca: readFileSync(certificate) }, body);
    if (response.status >= 300) throw new Error(`${response.status} for ${method} ${path}: ${response.body}`);
    return JSON.parse(response.body);
  }
  const metadata = { name: NAMESPACE, labels: { 'pod-security.kubernetes.io/enforce': 'restricted' } };
  await waitFor('the API server', () => call('POST', '/api/v1/namespaces', { metadata }));
  const config = {
    clusters: [{ name: 'test', cluster: { server: SERVER, 'certificate-authority': certificate } }],
    users: [{ name: 'test', user: { token } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace: NAMESPACE } }],
    'current-context': 'test',
  };
  const kubeconfig = write('kubeconfig', JSON.stringify({ apiVersion: 'v1', kind: 'Config', ...config }));
  start('kube-controller-manager', {
    kubeconfig,
    controllers: 'statefulset,disruption,serviceaccount',
    'leader-elect': 'false',
    'secure-port': '0',
  });
  await waitFor('the controllers', () => call('GET', `${CORE}/serviceaccounts/default`));
  return { kubeconfig, call };
}
