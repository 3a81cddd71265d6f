package access

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestFields_allHaveADecision(t *testing.T) {
	var compare func(path string, m protoreflect.MessageDescriptor, table fields)
	compare = func(path string, m protoreflect.MessageDescriptor, table fields) {
		for name := range table {
			if m.Fields().ByName(name) == nil {
				t.Errorf("%s.%s has a row in fields.go, but is no field", path, name)
			}
		}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			row, ok := table[f.Name()]
			switch path := path + "." + string(f.Name()); {
			case !ok:
				t.Errorf("%s has no row in fields.go: may deployers set it, and may viewers see it?", path)
			case f.Message() != nil && !f.IsMap() && (row.set || row.see):
				compare(path, f.Message(), row.of)
			}
		}
	}
	for spec, table := range map[proto.Message]fields{
		&swarmv1.ServiceSpec{}: serviceFields, &swarmv1.NetworkSpec{}: networkFields,
		&swarmv1.SecretSpec{}: secretFields, &swarmv1.ConfigSpec{}: configFields,
	} {
		m := spec.ProtoReflect().Descriptor()
		compare(string(m.Name()), m, table)
	}
}

func TestFields_withoutARowAreDenied(t *testing.T) {
	row, found := firstDenied((&swarmv1.Driver{Name: "x"}).ProtoReflect(), fields{})
	if !found || row.api != "name" {
		t.Errorf("got %+v, %v; want the field name", row, found)
	}
}

func TestLabels_allHaveADecision(t *testing.T) {
	for _, label := range skeplabel.All() {
		may, ok := deployerLabels[labelOn{label.Name, label.On}]
		if !ok {
			t.Errorf("label %s on %s has no row in labels.go: may deployers set it?", label.Name, label.On)
		}
		if may && label.SetBySkep() {
			t.Errorf("deployers may set the label %s, which only skep sets", label.Name)
		}
	}
	if len(deployerLabels) != len(skeplabel.All()) {
		t.Errorf("labels.go has %d rows for %d labels", len(deployerLabels), len(skeplabel.All()))
	}
}

// fill sets every field of m. Of each oneof, it sets the alternative with the number choice, in a circle.
func fill(m protoreflect.Message, choice int) {
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		if o := f.ContainingOneof(); o != nil && o.Fields().Get(choice%o.Fields().Len()) != f {
			continue
		}
		switch {
		case f.IsMap():
			m.Mutable(f).Map().Set(scalar(f.MapKey()).MapKey(), scalar(f.MapValue()))
		case f.IsList() && f.Message() != nil:
			fill(m.Mutable(f).List().AppendMutable().Message(), choice/3)
		case f.IsList():
			m.Mutable(f).List().Append(scalar(f))
		case f.Message() != nil:
			fill(m.Mutable(f).Message(), choice)
		default:
			m.Set(f, scalar(f))
		}
	}
}

func scalar(f protoreflect.FieldDescriptor) protoreflect.Value {
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.StringKind: string(f.Name()), protoreflect.BytesKind: []byte("x"), protoreflect.BoolKind: true,
		protoreflect.EnumKind: protoreflect.EnumNumber(1), protoreflect.FloatKind: float32(1),
		protoreflect.Int32Kind: int32(f.Number()), protoreflect.Int64Kind: int64(f.Number()),
		protoreflect.Uint32Kind: uint32(f.Number()), protoreflect.Uint64Kind: uint64(f.Number()),
		protoreflect.Fixed32Kind: uint32(f.Number()),
	}[f.Kind()])
}

// hide clears the fields that the table hides.
func hide(m protoreflect.Message, table fields) {
	m.Range(func(f protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		row := table[f.Name()]
		if !row.see {
			m.Clear(f)
			return true
		}
		for _, child := range messagesIn(f, value) {
			hide(child, row.of)
		}
		return true
	})
}

func TestVisible_keepsExactlyWhatTheTablesShow(t *testing.T) {
	for choice := range 12 {
		service, task := &swarmv1.Service{}, &swarmv1.Task{}
		fill(service.ProtoReflect(), choice)
		fill(task.ProtoReflect(), choice)
		wantService, wantTask := proto.CloneOf(service), proto.CloneOf(task)
		hide(wantService.Spec.ProtoReflect(), serviceFields)
		hide(wantService.PreviousSpec.ProtoReflect(), serviceFields)
		hide(wantTask.Spec.ProtoReflect(), taskFields)
		wantTask.LogDriver.Options = nil
		serviceBefore, taskBefore := proto.CloneOf(service), proto.CloneOf(task)

		for _, u := range []*User{{Role: Viewer}, ReadingTask(), {Role: "of a later release"}, {}} {
			wantEqual(t, VisibleService(u, service), wantService)
			wantEqual(t, VisibleTask(u, task), wantTask)
		}
		wantEqual(t, service, serviceBefore)
		wantEqual(t, task, taskBefore)
		for _, u := range []*User{nil, {Role: Admin}, {Role: Deployer}} {
			if VisibleService(u, service) != service || VisibleTask(u, task) != task {
				t.Errorf("%+v got a copy", u)
			}
		}
	}
}

func wantEqual(t *testing.T, got, want proto.Message) {
	t.Helper()
	if !proto.Equal(got, want) {
		t.Fatalf("got\n%s\nwant\n%s", prototext.Format(got), prototext.Format(want))
	}
}

func BenchmarkVisibleService_1000(b *testing.B) {
	s, u := &swarmv1.Service{}, &User{Role: Viewer}
	fill(s.ProtoReflect(), 1)
	for b.Loop() {
		for range 1000 {
			VisibleService(u, s)
		}
	}
}
