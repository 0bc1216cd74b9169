/** CreateAcls. Each binding succeeds or fails on its own. */
import { controllerErrorFields, NO_ERROR, ruleOf } from '../acls.ts';
import { NO_AUTHORIZER } from '../broker-constants.ts';
import { createAcls } from '../calls/create-acls.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

export const serveCreateAcls = service(createAcls, function* ({ creations }, { access }) {
  if (!access.enabled) return { results: creations.map(() => NO_AUTHORIZER) };
  const rules = creations.map(ruleOf);
  const add = rules.flatMap((rule) => (rule.ok ? [rule.value] : []));
  const together = yield* ask<'alterAcls'>({ call: 'alterAcls', add, remove: [] });
  const retrySingly = !together.ok && together.fault.code === 'INVALID_REQUEST' && add.length > 1;
  const results = [];
  for (const rule of rules) {
    let result = rule.ok ? together : rule;
    if (rule.ok && retrySingly) result = yield* ask<'alterAcls'>({ call: 'alterAcls', add: [rule.value], remove: [] });
    results.push(result.ok ? NO_ERROR : controllerErrorFields(result.fault));
  }
  return { results };
});
