/** DescribeAcls. Without authentication it returns SECURITY_DISABLED, the only error that MirrorMaker tolerates. */
import { bindingOf, errorFields, matchesFilter, NO_ERROR } from '../acls.ts';
import { NO_AUTHORIZER } from '../broker-constants.ts';
import { describeAcls } from '../calls/describe-acls.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

type Binding = ReturnType<typeof bindingOf>;

export const serveDescribeAcls = service(describeAcls, function* (filter, { access }) {
  if (!access.enabled) return { ...NO_AUTHORIZER, resources: [] };
  const listed = yield* ask<'acls'>({ call: 'acls' });
  if (!listed.ok) return { ...errorFields(listed.fault), resources: [] };
  const resources = new Map<string, Binding & { acls: Binding[] }>();
  for (const binding of listed.value.rules.filter((rule) => matchesFilter(filter, rule)).map(bindingOf)) {
    const key = `${binding.resourceType} ${binding.patternType} ${binding.resourceName}`;
    const resource = resources.get(key) ?? { ...binding, acls: [] };
    resource.acls.push(binding);
    resources.set(key, resource);
  }
  return { ...NO_ERROR, resources: [...resources.values()] };
});
