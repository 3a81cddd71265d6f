package access

import "google.golang.org/protobuf/reflect/protoreflect"

// field has the decisions about a field of a spec. Admins may set and see all fields, deployers may see all, and
// viewers and readers may set none.
type field struct {
	// api is the name in Docker's API, or "" if the field adds nothing to the path of its parent there.
	api string
	// set says whether deployers may set the field. The Check functions limit the values of some.
	set bool
	// see says whether viewers and readers see the field. The Visible functions implement this by hand.
	see bool
	// flag is the option of the command line that sets a denied field.
	flag string
	// of has the fields of a message. It is nil for one that is denied and hidden as a whole.
	of fields
}

// fields has a row for each field of a message. A field without a row is denied. The tables are never changed.
type fields map[protoreflect.Name]field

// allowed returns the row of a field that deployers set and viewers see.
func allowed(api string) field { return field{api: api, set: true, see: true} }

// denied returns the row of a field that only admins set, and that viewers see.
func denied(api, flag string) field { return field{api: api, see: true, flag: flag} }

// hidden returns the row for a field that viewers and readers do not see.
func (f field) hidden() field {
	f.see = false
	return f
}

// with returns the row for a field that is a message. Deployers may send an allowed message empty, even if all its
// fields are denied, as the command line does.
func (f field) with(of fields) field {
	f.of = of
	return f
}

func duration(api string) field {
	return allowed(api).with(fields{"seconds": allowed(""), "nanos": allowed("")})
}

func wrapper(api string) field { return allowed(api).with(fields{"value": allowed("")}) }

var annotationsField = allowed("").with(fields{
	"name": allowed("Name"), "labels": allowed("Labels"),
	"indices": denied("Indices", "").with(fields{"key": denied("Key", ""), "val": denied("Val", "")}),
})

var serviceFields = fields{
	"annotations": annotationsField,
	"task":        allowed("TaskTemplate").with(taskFields),
	"replicated":  allowed("Mode.Replicated").with(fields{"replicas": allowed("Replicas")}),
	"global":      allowed("Mode.Global").with(fields{}),
	"replicated_job": allowed("Mode.ReplicatedJob").with(fields{
		"max_concurrent": allowed("MaxConcurrent"), "total_completions": allowed("TotalCompletions"),
	}),
	"global_job": allowed("Mode.GlobalJob").with(fields{}),
	"update":     allowed("UpdateConfig").with(updateFields),
	"rollback":   allowed("RollbackConfig").with(updateFields),
	"networks":   attachmentsField,
	"endpoint": allowed("EndpointSpec").with(fields{
		"mode": allowed("Mode"),
		"ports": allowed("Ports").with(fields{
			"name": allowed("Name"), "protocol": allowed("Protocol"), "target_port": allowed("TargetPort"),
			"published_port": allowed("PublishedPort"), "publish_mode": allowed("PublishMode"),
		}),
	}),
}

var updateFields = fields{
	"parallelism": allowed("Parallelism"), "delay": duration("Delay"), "failure_action": allowed("FailureAction"),
	"monitor": duration("Monitor"), "max_failure_ratio": allowed("MaxFailureRatio"), "order": allowed("Order"),
}

var attachmentsField = allowed("Networks").with(fields{
	"target": allowed("Target"), "aliases": allowed("Aliases"), "addresses": denied("Addresses", ""),
	"driver_attachment_opts": denied("DriverOpts", "driver-opt of --network"),
})

var taskFields = fields{
	"container":  allowed("ContainerSpec").with(containerFields),
	"attachment": denied("Runtime", "").with(fields{"container_id": denied("ContainerID", "")}),
	// The payload of a plugin has its environment.
	"generic": denied("Runtime", "").with(fields{"kind": denied("", ""), "payload": denied("", "").hidden()}),
	"resources": allowed("Resources").with(fields{
		"limits": allowed("Limits").with(resourceFields), "reservations": allowed("Reservations").with(resourceFields),
		"swap_bytes": wrapper("SwapBytes"), "memory_swappiness": wrapper("MemorySwappiness"),
	}),
	"restart": allowed("RestartPolicy").with(fields{
		"condition": allowed("Condition"), "delay": duration("Delay"), "max_attempts": allowed("MaxAttempts"),
		"window": duration("Window"),
	}),
	"placement": allowed("Placement").with(fields{
		"constraints": allowed("Constraints"), "max_replicas": allowed("MaxReplicas"),
		"preferences": allowed("Preferences").with(fields{
			"spread": allowed("Spread").with(fields{"spread_descriptor": allowed("SpreadDescriptor")}),
		}),
		"platforms": allowed("Platforms").with(fields{"architecture": allowed("Architecture"), "os": allowed("OS")}),
	}),
	"log_driver":   allowed("LogDriver").with(fields{"name": allowed("Name"), "options": allowed("Options").hidden()}),
	"networks":     attachmentsField,
	"force_update": allowed("ForceUpdate"),
	// These make the dispatcher send secrets and configs to the task's node.
	"resource_references": denied("ResourceReferences", "").with(fields{
		"resource_id": denied("ID", ""), "resource_type": denied("Type", ""),
	}),
}

var resourceFields = fields{
	"nano_cpus": allowed("NanoCPUs"), "memory_bytes": allowed("MemoryBytes"),
	"generic": denied("GenericResources", "--generic-resource").with(fields{
		"named_resource_spec":    denied("NamedResourceSpec", "").with(genericFields),
		"discrete_resource_spec": denied("DiscreteResourceSpec", "").with(genericFields),
	}),
}

var genericFields = fields{"kind": denied("Kind", ""), "value": denied("Value", "")}

var containerFields = fields{
	"image": allowed("Image"), "labels": allowed("Labels"), "dir": allowed("Dir"), "user": allowed("User"),
	"command": allowed("Command").hidden(), "args": allowed("Args").hidden(), "env": allowed("Env").hidden(),
	"groups": allowed("Groups"), "tty": allowed("TTY"), "open_stdin": allowed("OpenStdin"),
	"hostname": allowed("Hostname"), "hosts": allowed("Hosts"), "read_only": allowed("ReadOnly"),
	"stop_signal": allowed("StopSignal"), "stop_grace_period": duration("StopGracePeriod"), "init": wrapper("Init"),
	"pidsLimit": allowed("PidsLimit"), "oom_score_adj": allowed("OomScoreAdj"),
	"capability_drop": allowed("CapabilityDrop"), "capability_add": allowed("CapabilityAdd"),
	"sysctls": denied("Sysctls", "--sysctl"), "isolation": denied("Isolation", "--isolation"),
	"mounts":     allowed("Mounts").with(mountFields),
	"privileges": allowed("Privileges").with(privilegeFields),
	"pull_options": allowed("PullOptions").with(fields{
		"registry_auth": allowed("RegistryAuth").hidden(),
		// Managers fill this in. It selects an image, and deployers may run any.
		"resolved": allowed("Resolved").with(fields{
			"name": allowed("Name"), "digest": allowed("Digest"), "ids": allowed("IDs"),
			"registry_error": allowed("RegistryError"), "late": allowed("Late"),
		}),
	}),
	"secrets": allowed("Secrets").with(fields{
		"secret_id": allowed("SecretID"), "secret_name": allowed("SecretName"), "file": fileField,
	}),
	"configs": allowed("Configs").with(fields{
		"config_id": allowed("ConfigID"), "config_name": allowed("ConfigName"), "file": fileField,
		"runtime": denied("Runtime", "--credential-spec").with(fields{}),
	}),
	"dns_config": allowed("DNSConfig").with(fields{
		"nameservers": allowed("Nameservers"), "search": allowed("Search"), "options": allowed("Options"),
	}),
	"healthcheck": allowed("Healthcheck").with(fields{
		"test": allowed("Test").hidden(), "interval": duration("Interval"), "timeout": duration("Timeout"),
		"retries": allowed("Retries"), "start_period": duration("StartPeriod"),
		"start_interval": duration("StartInterval"),
	}),
	"ulimits": allowed("Ulimits").with(fields{
		"name": allowed("Name"), "soft": allowed("Soft"), "hard": allowed("Hard"),
	}),
}

// fileField allows any target: the name is a path in the container only, and agents ignore the setuid bits of a mode.
var fileField = allowed("File").with(fields{
	"name": allowed("Name"), "uid": allowed("UID"), "gid": allowed("GID"), "mode": allowed("Mode"),
})

var mountFields = fields{
	"type": allowed("Type"), "source": allowed("Source"), "target": allowed("Target"),
	"readonly": allowed("ReadOnly"), "consistency": allowed("Consistency"),
	"bind_options": denied("BindOptions", "").with(fields{
		"propagation": denied("Propagation", ""), "nonrecursive": denied("NonRecursive", ""),
		"createmountpoint":       denied("CreateMountpoint", ""),
		"readonlynonrecursive":   denied("ReadOnlyNonRecursive", ""),
		"readonlyforcerecursive": denied("ReadOnlyForceRecursive", ""),
	}),
	"volume_options": allowed("VolumeOptions").with(fields{
		"nocopy": allowed("NoCopy"), "labels": allowed("Labels"), "subpath": allowed("Subpath"),
		"driver_config": allowed("DriverConfig").with(fields{
			"name": allowed("Name"), "options": denied("Options", "volume-opt of --mount").hidden(),
		}),
	}),
	"tmpfs_options": allowed("TmpfsOptions").with(fields{
		"size_bytes": allowed("SizeBytes"), "mode": allowed("Mode"), "options": allowed("Options"),
	}),
}

var privilegeFields = fields{
	"no_new_privileges": allowed("NoNewPrivileges"),
	"credential_spec": allowed("CredentialSpec").hidden().with(fields{
		"file":     denied("File", "--credential-spec").hidden(),
		"registry": denied("Registry", "--credential-spec").hidden(),
		"config":   denied("Config", "--credential-spec").hidden(),
	}),
	"selinux_context": allowed("SELinuxContext").with(fields{
		"disable": denied("Disable", ""), "user": denied("User", ""), "role": denied("Role", ""),
		"type": denied("Type", ""), "level": denied("Level", ""),
	}),
	"seccomp":  allowed("Seccomp").with(fields{"mode": denied("Mode", ""), "profile": denied("Profile", "")}),
	"apparmor": allowed("AppArmor").with(fields{"mode": denied("Mode", "")}),
}

var networkFields = fields{
	"annotations":   annotationsField,
	"driver_config": allowed("").with(fields{"name": allowed("Driver"), "options": allowed("Options")}),
	"internal":      allowed("Internal"), "attachable": allowed("Attachable"),
	"ipv6_enabled": denied("EnableIPv6", "--ipv6"), "ingress": denied("Ingress", "--ingress"),
	"network": denied("ConfigFrom", "--config-from"),
	"ipam": allowed("IPAM").with(fields{
		"driver": allowed("").with(fields{"name": allowed("Driver"), "options": denied("Options", "--ipam-opt")}),
		"configs": denied("Config", "--subnet").with(fields{
			"family": denied("Family", ""), "subnet": denied("Subnet", ""), "range": denied("IPRange", ""),
			"gateway": denied("Gateway", ""), "reserved": denied("AuxiliaryAddresses", ""),
		}),
	}),
}

// Viewers and readers have no route to secrets and configs.
var (
	secretFields = fields{
		"annotations": annotationsField.hidden(), "data": allowed("Data").hidden(), "templating": templatingField,
		"driver": allowed("Driver").hidden().with(fields{
			"name": denied("Name", "--driver"), "options": denied("Options", ""),
		}),
	}
	configFields = fields{
		"annotations": annotationsField.hidden(), "data": allowed("Data").hidden(), "templating": templatingField,
	}
	// Templates reach only the environment, secrets and configs of their own task.
	templatingField = allowed("Templating").hidden().with(fields{
		"name": allowed("Name"), "options": denied("Options", ""),
	})
)
