package gateway

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// document is a JSON object.  encoding/json sorts its keys, so that a document is always the same.
type document = map[string]any

// openAPI returns the OpenAPI 3.1 document of an object.  Each method can be called by GET with the
// arguments as text, and by POST with arguments in JSON.
func openAPI(name string, d *description, withKey bool) document {
	paths, getIDs := document{}, getOperationIDs(d)
	for _, method := range d.Methods {
		s := d.signatures[method]
		about := describeMethod(d, method)
		answers := responses(s.resultSchema())
		paths["/"+method] = document{
			"get": document{
				"operationId": getIDs[method], "summary": method, "description": about, "parameters": s.parameters(), "responses": answers,
			},
			"post": document{
				"operationId": method, "summary": method, "description": about, "responses": answers,
				"requestBody": document{"content": document{"application/json": document{"schema": s.bodySchema()}}},
			},
		}
	}
	for _, name := range d.Attrs {
		paths["/"+name] = document{"get": document{"operationId": name, "summary": name, "description": "An attribute.", "responses": responses(document{})}}
	}
	all := document{
		"openapi": "3.1.0",
		"info": document{
			"title": name, "version": "1", // objects have no version
			"description": cmp.Or(strings.TrimSpace(d.details.Doc), cmp.Or(d.details.Class, "A Pyro object")+"."),
		},
		"servers":    []any{document{"url": "/pyro/" + url.PathEscape(name)}},
		"paths":      paths,
		"components": document{"schemas": document{"Exception": exceptionSchema}, "responses": failureResponses()},
	}
	if withKey {
		all["components"].(document)["securitySchemes"] = document{"key": document{"type": "apiKey", "in": "header", "name": "X-Pyro-Gateway-Key"}}
		all["security"] = []any{document{"key": []any{}}}
	}
	return all
}

// getOperationIDs returns the id of each method's GET operation.  It is get_METHOD, with a number
// appended if a method or an attribute has that name: ids must be unique within a document.
func getOperationIDs(d *description) map[string]string {
	taken := make(map[string]bool)
	for _, name := range slices.Concat(d.Methods, d.Attrs) {
		taken[name] = true
	}
	ids := make(map[string]string, len(d.Methods))
	var clashing []string
	for _, method := range d.Methods {
		if id := "get_" + method; taken[id] {
			clashing = append(clashing, method)
		} else {
			ids[method], taken[id] = id, true
		}
	}
	for _, method := range clashing {
		id := "get_" + method
		for n := 2; taken[id]; n++ {
			id = fmt.Sprintf("get_%s_%d", method, n)
		}
		ids[method], taken[id] = id, true
	}
	return ids
}

// describeMethod returns the description of a method's operations.
func describeMethod(d *description, method string) string {
	parts := []string{strings.TrimSpace(d.details.Docs[method])}
	if slices.Contains(d.Oneway, method) {
		parts = append(parts, "The answer is empty, and comes before the method has run.")
	}
	switch d.Contracts[method].Repeat() {
	case expose.ReadOnly:
		parts = append(parts, "It changes nothing.")
	case expose.Idempotent:
		parts = append(parts, "A call that may have run can be repeated.")
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}

// responses returns the OpenAPI responses of a method with the given result schema.
func responses(result document) document {
	all := document{"200": document{"description": "The result.", "content": document{"application/json": document{"schema": result}}}}
	for status := range failures {
		all[status] = document{"$ref": "#/components/responses/" + status}
	}
	return all
}

// failures describes each error status.
var failures = map[string]string{
	"500": "The exception that the method has raised.",
	"502": "No answer came, and the method may have run.",
	"503": "The method did not run: no server could be reached.",
	"504": "No answer came in time. The attribute outcome says whether the method may have run.",
}

func failureResponses() document {
	all := document{}
	for status, what := range failures {
		all[status] = document{"description": what, "content": document{"application/json": document{"schema": document{"$ref": "#/components/schemas/Exception"}}}}
	}
	return all
}

// exceptionSchema is the JSON Schema of an exception as Pyro sends it.
var exceptionSchema = document{
	"type":     "object",
	"required": []any{"__class__", "__exception__", "args"},
	"properties": document{
		"__class__":     document{"type": "string", "description": "The class, such as builtins.ValueError."},
		"__exception__": document{"const": true},
		"args":          document{"type": "array", "description": "The arguments of the exception, its text first. A library's exception has none."},
		"attributes":    document{"type": "object"},
	},
}

// parameters returns the parameters of a GET.  Without a signature any are allowed.
func (s *signature) parameters() []any {
	list := []any{}
	add := func(p param, schema document) {
		list = append(list, document{"name": p.name, "in": "query", "required": !p.optional, "schema": schema})
	}
	if s == nil {
		return append(list, document{
			"name": "arguments", "in": "query", "style": "form", "explode": true,
			"schema": document{"type": "object", "additionalProperties": document{"type": "string"}},
		})
	}
	for _, p := range s.params {
		add(p, schemaOf(p.hint))
	}
	if s.rest != nil {
		add(param{name: s.rest.name, optional: true}, document{"type": "array", "items": schemaOf(s.rest.hint)})
	}
	return list
}

// bodySchema returns the schema of a POST's body.
func (s *signature) bodySchema() document {
	args, kwargs := document{"type": "array"}, document{"type": "object"}
	if s != nil {
		items, properties := []any{}, document{}
		for _, p := range s.params {
			items = append(items, schemaOf(p.hint))
			properties[p.name] = schemaOf(p.hint)
		}
		if len(items) > 0 {
			args["prefixItems"] = items
			kwargs["properties"] = properties
		}
		switch {
		case s.rest != nil:
			args["items"] = schemaOf(s.rest.hint)
		case len(items) > 0:
			args["items"] = false
		default:
			args["maxItems"] = 0
		}
		if !s.named {
			kwargs["additionalProperties"] = false
		}
	}
	return document{"type": "object", "additionalProperties": false, "properties": document{"args": args, "kwargs": kwargs}}
}

func (s *signature) resultSchema() document {
	if s == nil {
		return document{}
	}
	return schemaOf(s.result)
}

// schemaOf returns the JSON Schema for a type hint.  An empty hint, or a type without a JSON form,
// allows any value.
func schemaOf(hint string) document {
	if choices := splitTop(hint, '|'); len(choices) > 1 {
		schemas := make([]any, len(choices))
		for i, choice := range choices {
			schemas[i] = schemaOf(choice)
		}
		return document{"anyOf": schemas}
	}
	name, items := splitHint(hint)
	switch name {
	case "None":
		return document{"type": "null"}
	case "bool":
		return document{"type": "boolean"}
	case "int":
		return document{"type": "integer"}
	case "float":
		return document{"type": "number"}
	case "str":
		return document{"type": "string"}
	case "datetime":
		return document{"type": "string", "format": "date-time"}
	case "date":
		return document{"type": "string", "format": "date"}
	case "list", "set", "frozenset", "Iterator":
		if len(items) != 1 {
			return document{"type": "array"}
		}
		return document{"type": "array", "items": schemaOf(items[0])}
	case "tuple":
		schemas := make([]any, len(items))
		for i, item := range items {
			schemas[i] = schemaOf(item)
		}
		if len(items) == 0 {
			return document{"type": "array"}
		}
		return document{"type": "array", "prefixItems": schemas, "items": false}
	case "dict":
		if len(items) != 2 {
			return document{"type": "object"}
		}
		return document{"type": "object", "additionalProperties": schemaOf(items[1])}
	case "", "Any", "complex", "bytes", "URI", "Proxy":
		return document{}
	}
	return document{"type": "object", "title": name} // a struct
}
