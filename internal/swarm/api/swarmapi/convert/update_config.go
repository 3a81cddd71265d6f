package convert

import (
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func updateConfigOf(u *swarmv1.UpdateConfig) *api.UpdateConfig {
	if u == nil {
		return nil
	}
	return &api.UpdateConfig{
		Parallelism: u.GetParallelism(), Delay: u.GetDelay().AsDuration(), Monitor: u.GetMonitor().AsDuration(),
		FailureAction: api.FailureAction(dashedEnumName(u.GetFailureAction())), MaxFailureRatio: u.GetMaxFailureRatio(),
		Order: api.UpdateOrder(dashedEnumName(u.GetOrder())),
	}
}

func storedUpdateConfig(r *specError, u *api.UpdateConfig) *swarmv1.UpdateConfig {
	if u == nil {
		return nil
	}
	return &swarmv1.UpdateConfig{
		Parallelism: u.Parallelism, Delay: storedDuration(u.Delay), Monitor: storedDuration(u.Monitor),
		FailureAction:   storedEnum(r, swarmv1.UpdateConfig_FailureAction_value, u.FailureAction, swarmv1.UpdateConfig_PAUSE, "unrecognized update failure action %s"),
		MaxFailureRatio: u.MaxFailureRatio,
		Order:           storedEnum(r, swarmv1.UpdateConfig_UpdateOrder_value, u.Order, swarmv1.UpdateConfig_STOP_FIRST, "unrecognized update order %s"),
	}
}

func restartPolicyOf(p *swarmv1.RestartPolicy) *api.RestartPolicy {
	if p == nil {
		return nil
	}
	attempts := p.GetMaxAttempts()
	return &api.RestartPolicy{
		Condition: api.RestartPolicyCondition(dashedEnumName(p.GetCondition())), MaxAttempts: &attempts,
		Delay: optionalDurationOf(p.GetDelay()), Window: optionalDurationOf(p.GetWindow()),
	}
}

func storedRestartPolicy(r *specError, p *api.RestartPolicy) *swarmv1.RestartPolicy {
	if p == nil {
		return nil
	}
	return &swarmv1.RestartPolicy{
		Condition:   storedEnum(r, swarmv1.RestartPolicy_RestartCondition_value, p.Condition, swarmv1.RestartPolicy_ANY, "invalid RestartCondition: %q"),
		MaxAttempts: valueOr(p.MaxAttempts, 0), Delay: storedOptionalDuration(p.Delay), Window: storedOptionalDuration(p.Window),
	}
}
