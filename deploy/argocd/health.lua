-- Argo CD's health check for a ZkEnsemble or a ZkTenant. See docs/kubernetes/platforms.md.

local status = obj.status or {}
if status.observedGeneration ~= obj.metadata.generation then
  return {status = "Progressing", message = "waiting for the operator"}
end

local conditions = {}
for _, condition in ipairs(status.conditions or {}) do
  conditions[condition.type] = condition
end
local ready = conditions.Ready or {message = "waiting for the operator"}
local degraded = conditions.Degraded or {}

if degraded.status == "True" then
  return {status = "Degraded", message = degraded.message}
elseif obj.spec.root and ready.status == "False" and ready.reason ~= "EnsembleNotFound" and ready.reason ~= "NoEndpoint" then
  -- A refused tenant waits for a person, unless its ensemble has yet to appear.
  return {status = "Degraded", message = ready.message}
elseif obj.spec.suspend or ready.reason == "Stopped" then
  return {status = "Suspended", message = ready.message}
elseif ready.status == "True" then
  return {status = "Healthy", message = ready.message}
end
return {status = "Progressing", message = ready.message}
