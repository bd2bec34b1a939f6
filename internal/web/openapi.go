package web

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"

	"etcd.alt/api/version"
	"etcd.alt/api/wire"
	"etcd.alt/internal/methods"
)

// object is a JSON object.
type object = map[string]any

// openAPI returns the description of the gateway as an OpenAPI 3.0 document. It is made from the descriptors of the
// messages and from methods.Table.
var openAPI = sync.OnceValues(func() ([]byte, error) {
	registry, err := wire.Descriptors()
	if err != nil {
		return nil, err
	}
	schemas := schemas{"Error": object{
		"type": "object", "description": "An error with gRPC's code.",
		"properties": object{"code": object{"type": "integer", "format": "int32"}, "message": object{"type": "string"}, "details": object{"type": "array", "items": object{"type": "object"}}},
	}}
	paths := object{}
	byRoute := methodsByRoute()
	for _, route := range slices.Sorted(maps.Keys(byRoute)) {
		m := byRoute[route]
		d, err := registry.FindDescriptorByName(protoreflect.FullName(m.Service + "." + m.Name))
		if err != nil {
			return nil, fmt.Errorf("web: describe %s: %w", m.Path, err)
		}
		paths[route] = object{"post": schemas.operation(m, d.(protoreflect.MethodDescriptor), route)}
	}
	return json.Marshal(object{
		"openapi": "3.0.3",
		"info": object{
			"title": "etcd", "version": version.Server,
			"description": "The RPCs of an etcd member as JSON over HTTP. Bytes are base64. Integers of 64 bits are strings; requests may also have them as numbers. " +
				"Fields that are zero are left out.",
		},
		"paths": paths,
		"components": object{
			"schemas":         schemas,
			"securitySchemes": object{"token": object{"type": "apiKey", "in": "header", "name": "Authorization", "description": "A token of /v3/auth/authenticate."}},
		},
	})
})

// serveOpenAPI serves /openapi.json.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	b, err := openAPI()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(b) // an error means that the client is gone
}

// schemas has the descriptions of messages by their names on the wire.
type schemas object

// operation describes a path of the gateway.
func (s schemas) operation(m *wire.Method, d protoreflect.MethodDescriptor, route string) object {
	row := methods.Table[m.Path]
	notes := []string{access[row.Access]}
	reply := s.message(d.Output())
	if m.ServerStreams {
		notes = append(notes, "The answer has a line for each message.")
		reply = object{"type": "object", "properties": object{"result": reply, "error": ref("Error")}}
	}
	if m.ClientStreams {
		notes = append(notes, "The body may have any number of requests, one after the other.")
	}
	_, service, _ := strings.Cut(m.Service, ".")
	o := object{
		"tags": []string{service}, "operationId": service + "_" + m.Name, "summary": m.Path, "description": strings.Join(notes, " "),
		"requestBody": object{"required": true, "content": content(s.message(d.Input()))},
		"responses": object{
			"200":     object{"description": "The response.", "content": content(reply)},
			"default": object{"description": "The call has failed.", "content": content(ref("Error"))},
		},
	}
	if i := slices.Index(row.HTTP, route); i > 0 { // an older path
		o["operationId"] = fmt.Sprintf("%s_%s%d", service, m.Name, i+1)
		o["deprecated"] = true
	}
	if row.Access != methods.Open {
		o["security"] = []object{{"token": []string{}}, {}}
	}
	return o
}

// access describes what a call needs while authentication is enabled.
var access = map[methods.Access]string{
	methods.Open:             "Needs no token.",
	methods.OptionalToken:    "Needs no token, but refuses an invalid one.",
	methods.KnownUser:        "Needs a token of any user.",
	methods.Root:             "Needs the role root.",
	methods.RootLinearizable: "Needs the role root.",
	methods.PerKey:           "Needs permissions for what the request names.",
	methods.PerMessage:       "Needs permissions for what each request names.",
}

func content(schema object) object {
	return object{"application/json": object{"schema": schema}}
}

func ref(name string) object { return object{"$ref": "#/components/schemas/" + name} }

// message returns a reference to the description of a message, which it adds if it is new.
func (s schemas) message(d protoreflect.MessageDescriptor) object {
	name := string(d.FullName())
	if _, known := s[name]; !known {
		properties := object{}
		s[name] = object{"type": "object", "properties": properties} // before the fields, which may have the same type
		for i := range d.Fields().Len() {
			f := d.Fields().Get(i)
			schema := s.field(f)
			if f.IsList() {
				schema = object{"type": "array", "items": schema}
			}
			properties[string(f.Name())] = schema
		}
	}
	return ref(name)
}

// field describes one value of a field. The API has no map fields.
func (s schemas) field(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return s.message(f.Message())
	case protoreflect.EnumKind:
		var names []string
		for i := range f.Enum().Values().Len() {
			names = append(names, string(f.Enum().Values().Get(i).Name()))
		}
		return object{"type": "string", "enum": names}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.BytesKind:
		return object{"type": "string", "format": "byte"}
	case protoreflect.Int64Kind:
		return object{"type": "string", "format": "int64"}
	case protoreflect.Uint64Kind:
		return object{"type": "string", "format": "uint64"}
	case protoreflect.Int32Kind, protoreflect.Uint32Kind:
		return object{"type": "integer", "format": f.Kind().String()}
	default:
		return object{"type": "string"}
	}
}
