/** Renders deploy/kubernetes.yaml from the chart. `npm run generate -- manifest` writes the file. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const DEPLOY = join(import.meta.dirname, '../../deploy');

const HEADER = `# Generated from chart/ by "npm run generate -- manifest".
# Three nodes with authentication but WITHOUT TLS, for a trusted pod network. For TLS and for clients outside Kubernetes,
# use the chart; see docs/guides/kubernetes.md. Push the image to your registry, name it below, then:
#   kubectl create secret generic callboard --from-literal=CALLBOARD_CLUSTER_TOKEN=... --from-literal=CALLBOARD_ADMIN_PASSWORD=...
#   kubectl apply -f kubernetes.yaml
`;

export function renderManifest(): string {
  const values = ['--set', 'tls.enabled=false,auth.secretName=callboard'];
  const text = execFileSync('helm', ['template', 'callboard', join(DEPLOY, 'chart'), ...values], { encoding: 'utf8' });
  // Helm's versions differ in their blank lines.
  return HEADER + text.replace(/^(# Source: .*)?\n/gm, '').replace(/^---\n/, '');
}

if (process.argv[1] === import.meta.filename) writeFileSync(join(DEPLOY, 'kubernetes.yaml'), renderManifest());
