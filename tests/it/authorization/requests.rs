//! A macro for building requests concisely, without naming their nested types.

/// `f: "text"` sets a string, `f[{ .. }]` adds list items, and `f = value` sets anything else.
macro_rules! request {
    ($type:ty { $($fields:tt)* }) => {{
        let request = &mut <$type>::default();
        request!(@set request; $($fields)*);
        request.clone()
    }};
    (@set $request:ident;) => { let _ = &$request; };
    (@set $request:ident; $field:ident: $text:expr $(, $($rest:tt)*)?) => {
        $crate::authorization::requests::StringField::set(&mut $request.$field, $text);
        request!(@set $request; $($($rest)*)?);
    };
    (@set $request:ident; $field:ident = $value:expr $(, $($rest:tt)*)?) => {
        $request.$field = $value;
        request!(@set $request; $($($rest)*)?);
    };
    (@set $request:ident; $field:ident[$({ $($item:tt)* }),*] $(, $($rest:tt)*)?) => {
        $(
            let item = $crate::authorization::requests::ListField::add(&mut $request.$field);
            request!(@set item; $($item)*);
        )*
        request!(@set $request; $($($rest)*)?);
    };
}

pub(crate) trait StringField {
    fn set(&mut self, text: &str);
}

impl StringField for String {
    fn set(&mut self, text: &str) {
        text.clone_into(self);
    }
}

/// Sets a string list from space-separated words.
impl StringField for Vec<String> {
    fn set(&mut self, text: &str) {
        *self = text.split(' ').map(str::to_owned).collect();
    }
}

impl<T: StringField + Default> StringField for Option<T> {
    fn set(&mut self, text: &str) {
        self.get_or_insert_default().set(text);
    }
}

pub(crate) trait ListField<T> {
    fn add(&mut self) -> &mut T;
}

impl<T: Default> ListField<T> for Vec<T> {
    fn add(&mut self) -> &mut T {
        self.push(T::default());
        self.last_mut().expect("just added")
    }
}

impl<T: Default> ListField<T> for Option<Vec<T>> {
    fn add(&mut self) -> &mut T {
        self.get_or_insert_default().add()
    }
}
